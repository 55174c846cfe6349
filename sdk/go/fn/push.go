package fn

import (
	"encoding/json"
	"fmt"
)

// Notification is a push notification.
type Notification struct {
	Title string `json:"title,omitempty"`
	Body  string `json:"body,omitempty"`
	// Priority is "high" or "normal"; empty is normal.
	Priority string `json:"priority,omitempty"`
	Channel  string `json:"channel,omitempty"`
	Sound    string `json:"sound,omitempty"`
	Badge    *int   `json:"badge,omitempty"`
	// Data is a custom payload for the app.
	Data any `json:"data,omitempty"`
	// TTL is the number of seconds for which the service keeps it for an offline device; 0 is the service's default.
	TTL int `json:"ttl,omitempty"`
	// Click is the URL that a tap opens, with ntfy.
	Click string `json:"click,omitempty"`
	// MessageID makes Expo replace an earlier notification with the same ID.
	MessageID string `json:"message_id,omitempty"`
	// PushToken sends it to this device only, which need not be registered.
	PushToken string `json:"push_token,omitempty"`
}

// Delivery is the delivery result for one device.
type Delivery struct {
	DeviceID string `json:"device_id"`
	Provider string `json:"provider"`
	Success  bool   `json:"success"`
	// HTTPStatus is the status of the push service's last response, or 0 if there was none.
	HTTPStatus int `json:"http_status,omitempty"`
	// Reason is the push service's code for a failure; Message is a human-readable description.
	Reason  string `json:"reason"`
	Message string `json:"message"`
	// Unregistered is true if the device token is no longer valid. The device is then removed.
	Unregistered bool `json:"unregistered"`
}

// Push sends a notification to all devices of a user. It returns no deliveries if the user has no devices. Without a
// push service, the error has the code NOT_CONFIGURED. Otherwise a device was not reached; others may have been.
func Push(userID string, notification Notification) ([]Delivery, error) {
	message, err := encodeJSON(notification)
	if err != nil {
		return nil, invalid("push", err)
	}
	user, userLen := text(userID)
	bytes, bytesLen := raw(message)
	lock := lockHost()
	defer lock.unlock()
	return parseDeliveries(lock, takeBuffer(pushSendV2(user, userLen, bytes, bytesLen)))
}

// parseDeliveries decodes the result of push_send_v2.
func parseDeliveries(lock hostLock, response []byte) ([]Delivery, error) {
	var report struct {
		OK      bool       `json:"ok"`
		Results []Delivery `json:"results"`
		Error   string     `json:"error"`
	}
	if len(response) == 0 {
		return nil, lock.failure("push")
	}
	if err := json.Unmarshal(response, &report); err != nil {
		return nil, &Error{Call: "push", Code: "INTERNAL", Message: "invalid platform response: " + err.Error()}
	}
	if report.OK && report.Error != "" {
		return nil, &Error{Call: "push", Code: "NOT_CONFIGURED", Message: report.Error}
	}
	if report.OK {
		return report.Results, nil
	}
	if report.Error == "" {
		report.Error = "not sent"
		for _, device := range report.Results {
			if !device.Success && !device.Unregistered {
				report.Error = fmt.Sprintf("device %s was not reached: %s", device.DeviceID, device.Message)
				break
			}
		}
	}
	return report.Results, lock.envelopeError("push", "", report.Error)
}
