package order

import "errors"

// FetchedUsage is the result of taking usage out of a database, which can take minutes.
type FetchedUsage struct {
	Head
	LoadBalancers int `json:"load_balancers"` // that are gone, and for which this one now answers
}

func usageFetches() Kind {
	return Kind{Ops: []*Op{Post("/usage/fetch",
		"copy the usage of load balancers that are gone from a database that is no longer in use",
		func(c *Call, in *struct {
			DSN string `body:"dsn" doc:"its connection string"`
		}) (*FetchedUsage, error) {
			if in.DSN == "" {
				return nil, &FieldError{"dsn",
					errors.New("dsn is missing; expected the connection string that the section store had")}
			}
			n, err := c.FetchUsage(c, in.DSN)
			if err != nil {
				return nil, conflict(err)
			}
			c.Audit().Int("load_balancers", n).Msg("operator fetched usage from a database")
			return &FetchedUsage{LoadBalancers: n}, nil
		})}}
}
