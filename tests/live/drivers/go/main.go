// Test clients built on mesos-go. A scheduler reads commands from stdin and writes events to stdout, as JSON lines.
//
//	client v0 MASTER [PRINCIPAL SECRET]
//	client json|protobuf MASTER,MASTER...
//	client executor
package main

import (
	"encoding/json"
	"flag"
	"log"
	"os"
	"sync"
)

const (
	taskCPUs        = 0.01
	taskMem         = 1.0
	executorID      = "echo"
	failoverSeconds = 600
	tasksPerOffer   = 50
)

// A command from the test. A launch without Shell runs in the custom executor, which receives Data.
type command struct{ Op, ID, Shell, Data string }

type event map[string]any

var (
	output  sync.Mutex
	pending = make(chan command, 100_000)
)

func emit(e event) {
	output.Lock()
	defer output.Unlock()
	check(json.NewEncoder(os.Stdout).Encode(e))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// readCommands queues launches and passes every other command to handle, until stdin closes.
func readCommands(handle func(command)) {
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var c command
		check(input.Decode(&c))
		if c.Op == "launch" {
			pending <- c
		} else {
			handle(c)
		}
	}
}

// takeLaunches returns the queued launches that fit into an offer, leaving a share for the executor.
func takeLaunches(cpus, mem float64) (launches []command) {
	for n := 1.0; len(pending) > 0 && n <= tasksPerOffer && (n+1)*taskCPUs <= cpus && n*taskMem+64 <= mem; n++ {
		launches = append(launches, <-pending)
	}
	return launches
}

func refuseSeconds() float64 {
	if len(pending) > 0 {
		return 0
	}
	return 0.2
}

func executorCommand() *string {
	path, err := os.Executable()
	check(err)
	return ptr("exec '" + path + "' executor")
}

func ptr[T any](value T) *T { return &value }

func main() {
	check(flag.Set("logtostderr", "true"))
	flag.Parse()
	switch mode := flag.Arg(0); mode {
	case "executor":
		runExecutor()
	case "v0":
		runV0(flag.Arg(1), flag.Arg(2), flag.Arg(3))
	default:
		runV1(mode, flag.Arg(1))
	}
}
