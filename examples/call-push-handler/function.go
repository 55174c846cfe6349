// call-push-handler sends a push notification to the callee's devices. It runs when a call invite such as
//
//	{"calleeId": "ada", "callerName": "Charles", "callType": "video"}
//
// is published on the topic calls:invite. README.md has the commands.
package main

import (
	"errors"
	"fmt"
	"time"

	"orama/fn"
)

// A call that has not rung by then is over.
const ringTime = time.Minute

var errUnregistered = errors.New("the app was removed from the device")

type invite struct {
	CalleeID   string `json:"calleeId"`
	CallerName string `json:"callerName"`
	CallType   string `json:"callType"`
}

type device struct {
	PushToken  string
	DeviceType string
}

type response struct {
	Status  string `json:"status"`
	Callee  string `json:"callee"`
	Devices int    `json:"devices"`
}

func main() { fn.Handle(ring) }

func ring(event fn.Event[invite]) (response, error) {
	call := event.Data
	if fn.Trigger() != fn.TriggerTopic && fn.Caller().Subject != "" {
		return response{}, fn.Fail(403, "end users cannot invoke this function")
	}
	var devices []device
	err := fn.DB().Query(&devices, "SELECT push_token, device_type FROM devices WHERE user_id = ?", call.CalleeID)
	if err != nil {
		return response{}, err
	}
	var failures []error
	reached := 0
	for _, device := range devices {
		err := ringOnce(device, call)
		if err == nil {
			reached++
		} else if errors.Is(err, errUnregistered) {
			_, err = fn.DB().Exec("DELETE FROM devices WHERE push_token = ?", device.PushToken)
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("%s of %s: %w", device.DeviceType, call.CalleeID, err))
		}
	}
	fn.Log("Push sent to", call.CalleeID, "on", reached, "devices")
	// After an error, the platform retries the event according to `retry` in function.yaml.
	return response{"sent", call.CalleeID, reached}, errors.Join(failures...)
}

// ringOnce skips a device that an earlier attempt has reached. All attempts have the same request ID.
func ringOnce(to device, call invite) error {
	key := "rung:" + fn.RequestID() + ":" + fingerprint(to.PushToken)
	if hasRung, _ := fn.CacheGet(key, new(bool)); hasRung {
		return nil
	}
	send := google
	if to.DeviceType == "ios" {
		send = apple
	}
	if err := send(to, call); err != nil {
		return err
	}
	// Without this entry, a retry would only ring twice.
	_ = fn.CacheSet(key, true, time.Hour)
	return nil
}
