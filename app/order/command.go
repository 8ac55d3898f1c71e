package order

// Command is a command that calls an Op. It has a flag for each parameter that is not one of its arguments.
type Command struct {
	Below                     string // the command that it belongs to, such as "tenants"; empty: none
	Use, Short, Long, Example string
	Op                        *Op
	Args                      []string                  // names of parameters
	Check                     func(args []string) error // nil: they must not be empty
	Print                     func(Response) []string   // lines; the notes follow them
	// scripts take its output as a value, so the notes go to standard error
	PrintsValue bool
}
