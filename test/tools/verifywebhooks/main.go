// Command verifywebhooks checks requests with the library of Standard Webhooks. Its argument is the secret. It reads
// one JSON object with Header and Body for each request, and prints "ok" or the error.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"
)

func main() {
	verifier, err := standardwebhooks.NewWebhook(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	for in := json.NewDecoder(os.Stdin); in.More(); {
		var r struct {
			Header http.Header
			Body   string
		}
		if err := in.Decode(&r); err != nil {
			log.Fatal(err)
		}
		if err := verifier.Verify([]byte(r.Body), r.Header); err != nil {
			fmt.Println(err)
		} else {
			fmt.Println("ok")
		}
	}
}
