package command

import (
	"os"
	"os/signal"
	"syscall"
)

// SurviveClosedPipes lets this process go on if nobody reads its output any more. It catches SIGPIPE,
// because programs would inherit an ignored signal, and a loop in front of "| head" would never end.
func SurviveClosedPipes() {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
}
