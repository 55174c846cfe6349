// Publishes messages, invokes functions including itself, and records its events. Deployed without
// PLACE, it is a workflow.
package main

import (
	"errors"
	"fmt"
	"time"

	"orama/fn"
)

type input struct {
	fn.Event[any]
	Do string
	N  int
}

func main() {
	if fn.Env("PLACE") == "" {
		fn.Workflow(flow)
	} else {
		fn.Handle(use)
	}
}

func flow(in input, step fn.Step) (any, error) {
	if in.Do == "twice" {
		step.Sleep("same", 0)
		step.Sleep("same", 0)
		return "the error was ignored", nil
	}
	if in.Do == "hang" {
		_, err := fn.Do(step.Retry(1, time.Millisecond).Timeout(time.Millisecond), "hang", func(fn.Attempt) (int, error) {
			time.Sleep(time.Hour)
			return 0, nil
		})
		return err.Error(), nil
	}
	if in.Do == "faults" {
		fn.Do(step.Retry(2, time.Millisecond), "panic", func(fn.Attempt) (int, error) { panic("boom") })
		_, err := fn.Do(step.Retry(0, time.Millisecond), "code", func(fn.Attempt) (fn.Result, error) { return fn.DB().Exec("nonsense") })
		if fn.Code(err) != "INVALID_ARGUMENT" {
			return nil, err
		}
		_, err = fn.Do(step.Retry(0, time.Millisecond), "unknown", func(fn.Attempt) (int, error) {
			fmt.Println("printed in a step")
			return 0, fmt.Errorf("charging: %w", &fn.Error{Call: "fetch", Code: "UNAVAILABLE", OutcomeUnknown: true})
		})
		if !err.(*fn.Error).OutcomeUnknown {
			return nil, err
		}
		return fn.Do(step, "outer", func(fn.Attempt) (int, error) { return 0, step.Sleep("inner", time.Millisecond) })
	}
	attempt, err := fn.Do(step.Retry(1, time.Millisecond), "flaky", func(a fn.Attempt) (int, error) {
		if a.Number == 1 || a.Key == "" {
			return 0, errors.New("not yet")
		}
		return a.Number, nil
	})
	if err != nil {
		return nil, err
	}
	_, declined := fn.Do(step, "card", func(a fn.Attempt) (string, error) {
		return "", fmt.Errorf("attempt %d: %w", a.Number, fn.NonRetryable(errors.New("declined")))
	})
	if err := step.Transaction("record", fn.SQL("INSERT INTO orders VALUES (?)", in.N)); err != nil {
		return nil, err
	}
	rejected := step.Transaction("wrong", fn.SQL("INSERT INTO orders VALUES (0)"), fn.SQL("nonsense"))
	step.Sleep("nap", 20*time.Millisecond)
	step.SleepUntil("past", time.Unix(1, 0))
	var parcel string
	if _, err := step.WaitFor("parcel", fn.Wait{Signal: "shipped"}, &parcel); err != nil {
		return nil, err
	}
	received, err := step.WaitFor("never", fn.Wait{Timeout: time.Millisecond}, nil)
	return []any{step.ID, attempt, declined.Error(), fn.Code(rejected), parcel, received}, err
}

func durable() (any, error) {
	var results []any
	note := func(result any, err error) {
		if err != nil {
			result = fn.Code(err)
		}
		results = append(results, result)
	}
	soon := fn.InvokeOptions{Delay: 20 * time.Millisecond, ID: "once", Key: "k"}
	for range [2]int{} {
		accepted, err := fn.InvokeAsyncJSON("uses", input{Do: "later", N: 4}, soon)
		note(accepted.Duplicate, err)
	}
	inAnHour := fn.InvokeOptions{At: time.Now().Add(time.Hour)}
	accepted, _ := fn.InvokeAsyncWith("uses", input{Do: "later", N: 5}, inAnHour)
	note(nil, fn.CancelInvocation(accepted.ID))
	for _, id := range []string{"order", "order", "dropped"} {
		started, err := fn.StartWorkflow("flow", input{N: len(id)}, id)
		note(started.Duplicate, err)
	}
	note(nil, fn.SignalWorkflow("order", "shipped", "parcel 9"))
	note(nil, fn.CancelWorkflow("dropped"))
	for _, id := range []string{"dropped", "unknown"} {
		run, err := fn.GetWorkflow(id)
		note(run.Status, err)
	}
	twice, err := fn.StartWorkflow("flow", input{Do: "twice"}, "")
	return []any{results, accepted.ID, twice.ID}, err
}

func use(in input) (any, error) {
	db := fn.DB()
	switch {
	case in.Topic != "":
		binaryBytes := 0
		if in.Data == nil {
			binaryBytes = len(in.Bytes)
		}
		_, err := db.Exec("INSERT INTO heard VALUES (?, ?, ?)", in.Topic, []any{in.Data}, binaryBytes)
		return nil, err
	case in.Do == "durable":
		return durable()
	case in.Do == "double":
		return 2 * in.N, nil
	case in.Do == "later":
		_, err := db.Exec("INSERT INTO heard VALUES ('later', ?, 0)", []int{in.N})
		return nil, err
	}
	if _, err := db.Exec("CREATE TABLE heard (topic, data, bytes)"); err != nil {
		return nil, err
	}
	if err := fn.Publish("one", map[string]int{"id": 7}); err != nil {
		return nil, err
	}
	if err := fn.PublishBatch(fn.Message{Topic: "two", Data: "text"}, fn.Message{Topic: "three", Data: []byte{0, 255}}); err != nil {
		return nil, err
	}
	done, err := fn.ExecAndPublishJSON("four", struct{}{}, fn.SQL("CREATE TABLE orders (id)"))
	if err != nil {
		return nil, err
	}
	if err := fn.InvokeAsync("uses", input{Do: "later", N: 3}); err != nil {
		return nil, err
	}
	var doubled int
	if err := fn.InvokeJSON("uses", input{Do: "double", N: 21}, &doubled); err != nil {
		return nil, err
	}
	missing := fn.InvokeJSON("nobody", nil, nil)
	return map[string]any{"seq": done.Seq, "doubled": doubled, "missing": missing.Error()}, nil
}
