package main

import (
	"fmt"
	"testing"
	"time"

	"orama/fn"
	"orama/fn/fntest"
)

func TestWorkflow(t *testing.T) {
	for range 2 {
		test := fntest.Start(t)
		test.SetSecret("KEY", "k")
		test.SetClaim("role", "admin")
		test.Signal("paid", 7)
		step := test.Step()
		insert := fn.SQL("INSERT INTO notes VALUES ('a')")
		key, _ := fn.Do(step, "read", func(fn.Attempt) (string, error) { return fn.Secret("KEY") })
		var amount int
		paid, _ := step.WaitFor("paid", fn.Wait{}, &amount)
		shipped, _ := step.WaitFor("shipped", fn.Wait{}, nil)
		got := fmt.Sprintln(key, fn.Env("MODE"), fn.Caller().Claim("role"), paid, amount, shipped,
			step.Sleep("wait", time.Hour), step.Transaction("one", insert), step.Transaction("two", insert).(*fn.Error).Code)
		if got != "k quiet admin true 7 false <nil> <nil> CONSTRAINT_VIOLATION\n" {
			t.Fatal(got)
		}
	}
}
