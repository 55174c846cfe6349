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
		checkFakes(t, test)
	}
}

func checkFakes(t *testing.T, test *fntest.Test) {
	_, hadRequest := fn.Incoming()
	test.SetTrigger(fn.TriggerCron)
	test.SetRequest(fn.IncomingRequest{Query: "id=7", Headers: map[string][]string{"cookie": {"a=1"}}})
	test.OnFetch(func(request fn.Request) (fn.Response, error) {
		return fn.Response{Body: []byte(request.Method + " " + request.Headers["Key"])}, nil
	})
	test.OnInvoke(func(name string, input []byte) ([]byte, error) {
		if name != "echo" {
			return nil, &fn.Error{Code: "NOT_FOUND"}
		}
		return input, nil
	})
	request, _ := fn.Incoming()
	fetched, _ := fn.Fetch(fn.Request{URL: "https://api.example", Headers: map[string]string{"Key": request.Cookie("a")}})
	var echoed string
	got := fmt.Sprintln(hadRequest, fn.Trigger() == fn.TriggerCron, fn.InvokeJSON("echo", "", nil), fn.Code(fn.InvokeJSON("other", "", nil)),
		fn.InvokeJSON("echo", request.Param("id"), &echoed))
	got += fmt.Sprintln(fn.SetResponse(201, map[string]string{"id": echoed}, fetched.Body), fn.Stream([]byte("!")))
	response := test.Response()
	got += fmt.Sprintln(response.Status, response.Header("Id"), string(response.Body))
	if got != "false true <nil> NOT_FOUND <nil>\n<nil> <nil>\n201 7 GET 1!\n" {
		t.Fatal(got)
	}
}
