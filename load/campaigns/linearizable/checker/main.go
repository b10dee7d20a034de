// Checks histories with Porcupine: checker TIMEOUT FILE...
//
// It prints one line for each file: Ok, Illegal, or Unknown if the time ran out. Beside an illegal history it writes FILE.html, which
// shows how far the operations can be ordered.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](result T, err error) T {
	check(err)
	return result
}

func main() {
	if len(os.Args) < 2 {
		log.Fatal("usage: checker TIMEOUT FILE...")
	}
	timeout := must(time.ParseDuration(os.Args[1]))
	for _, file := range os.Args[2:] {
		var history []operation
		check(json.Unmarshal(must(os.ReadFile(file)), &history))
		model, operations := prepare(history)
		verdict, info := porcupine.CheckOperationsVerbose(model, operations, timeout)
		if verdict == porcupine.Illegal {
			check(porcupine.VisualizePath(model, info, file+".html"))
		}
		fmt.Println(verdict)
	}
}
