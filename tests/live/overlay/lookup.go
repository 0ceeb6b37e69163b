// Prints the address of a name, as Go's own resolver finds it.
package main

import (
	"net"
	"os"
)

func main() {
	addresses, err := net.LookupHost(os.Args[1])
	if err != nil {
		panic(err)
	}
	os.Stdout.WriteString(addresses[0] + "\n")
}
