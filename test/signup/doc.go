// Package signup tests tenants that live in the store, through the API and the commands of real processes.
package signup
