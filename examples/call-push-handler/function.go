// call-push-handler sends a push notification to the callee's devices. It runs when a call invite such as
//
//	{"calleeId": "ada", "callerName": "Charles", "callType": "video"}
//
// is published on the topic calls:invite. README.md has the commands.
package main

import (
	"fmt"

	"orama/fn"
)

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
	var devices []device
	err := fn.DB().Query(&devices, "SELECT push_token, device_type FROM devices WHERE user_id = ?", call.CalleeID)
	if err != nil {
		return response{}, err
	}
	for _, device := range devices {
		request := google
		if device.DeviceType == "ios" {
			request = apple
		}
		if err := send(request, device, call); err != nil {
			// The platform retries the event according to `retry` in function.yaml.
			return response{}, fmt.Errorf("%s of %s: %w", device.DeviceType, call.CalleeID, err)
		}
	}
	fn.Log("Push sent to", call.CalleeID, "on", len(devices), "devices")
	return response{"sent", call.CalleeID, len(devices)}, nil
}

func send(request func(device, invite) (fn.Request, error), to device, call invite) error {
	push, err := request(to, call)
	if err != nil {
		return err
	}
	reply, err := fn.Fetch(push)
	if err != nil {
		return err
	}
	if reply.Status != 200 {
		return fmt.Errorf("the push service answered %d: %s", reply.Status, reply.Body)
	}
	return nil
}

// google builds a message for Firebase Cloud Messaging.
func google(to device, call invite) (fn.Request, error) {
	key, err := fn.Secret("FCM_SERVER_KEY")
	message := map[string]any{
		"token":   to.PushToken,
		"data":    map[string]string{"caller": call.CallerName, "type": call.CallType},
		"android": map[string]string{"priority": "HIGH"},
	}
	return fn.Request{
		Method:  "POST",
		URL:     fn.Env("FCM_URL"),
		Headers: map[string]string{"Authorization": "Bearer " + key},
		Body:    map[string]any{"message": message},
	}, err
}
