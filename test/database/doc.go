// Package database tests load balancers that come and go, with their store in a real PostgreSQL.
package database
