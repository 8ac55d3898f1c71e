package aws

import (
	"context"
	"fmt"
	"net/http"
	"reflect"
	"unsafe"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// The SDK trusts the services that give it credentials. This file keeps their responses from ending the process.

// credentialsSizeMax limits each response that the SDK reads. Real ones have a few KB.
const credentialsSizeMax = 1 << 20

// limitResponses is an option for all clients of the SDK, which would read responses of any size.
func limitResponses(stack *middleware.Stack) error {
	limit := func(ctx context.Context, in middleware.DeserializeInput, next middleware.DeserializeHandler) (middleware.DeserializeOutput, middleware.Metadata, error) {
		out, metadata, err := next.HandleDeserialize(ctx, in)
		if resp, ok := out.RawResponse.(*smithyhttp.Response); ok && err == nil {
			resp.Body = http.MaxBytesReader(nil, resp.Body, credentialsSizeMax)
		}
		return out, metadata, err
	}
	return stack.Deserialize.Add(middleware.DeserializeMiddlewareFunc("LimitResponses", limit), middleware.After)
}

// withoutPanics returns a provider that fails where this one panics, as some do for an empty response or for "null".
func withoutPanics(provider sdk.CredentialsProvider) sdk.CredentialsProvider {
	provider = outOfCache(provider)
	// The new cache keeps the caller from waiting beyond its context.
	return sdk.NewCredentialsCache(sdk.CredentialsProviderFunc(func(ctx context.Context) (_ sdk.Credentials, err error) {
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("the SDK of AWS cannot read the response or the saved login: %v", p)
			}
		}()
		return provider.Retrieve(ctx)
	}))
}

// outOfCache returns the provider inside a cache of the SDK. The cache calls it in a goroutine of its own, where nobody
// can recover from a panic. The SDK has no option against the cache, and no method that returns the provider.
func outOfCache(provider sdk.CredentialsProvider) sdk.CredentialsProvider {
	if cache, ok := provider.(*sdk.CredentialsCache); ok {
		field := reflect.ValueOf(cache).Elem().FieldByName("provider")
		if field.IsValid() && field.Type() == reflect.TypeFor[sdk.CredentialsProvider]() { // TestStrangeCredentials fails otherwise
			return *(*sdk.CredentialsProvider)(unsafe.Pointer(field.UnsafeAddr()))
		}
	}
	return provider
}
