package main

import (
	"crypto/ecdsa"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"time"

	"orama/fn"
)

// Apple rejects a token that is older than an hour, and a new token more often than every 20 minutes.
const appleTokenLifetime = 45 * time.Minute

// apple sends a VoIP notification through the Apple Push Notification service.
func apple(to device, call invite) error {
	token, err := appleToken()
	if err != nil {
		return err
	}
	reply, err := fn.Fetch(fn.Request{
		Method: "POST",
		URL:    fn.Env("APNS_URL") + "/3/device/" + url.PathEscape(to.PushToken),
		Headers: map[string]string{
			"Authorization":   "bearer " + token,
			"Apns-Push-Type":  "voip",
			"Apns-Topic":      fn.Env("APNS_TOPIC"),
			"Apns-Expiration": strconv.FormatInt(time.Now().Add(ringTime).Unix(), 10),
		},
		Body: map[string]string{"caller": call.CallerName, "type": call.CallType},
	})
	switch {
	case err != nil || reply.Status == 200:
		return err
	case reply.Status == 410:
		return errUnregistered
	}
	return fmt.Errorf("APNs responded with %d: %s", reply.Status, reply.Body)
}

// appleToken returns the JWT that authenticates the sender, signed with the key from Apple.
func appleToken() (string, error) {
	keyID, keyIDErr := fn.Secret("APNS_KEY_ID")
	team, teamErr := fn.Secret("APNS_TEAM_ID")
	keyPEM, keyErr := fn.Secret("APNS_KEY_PEM")
	if err := errors.Join(keyIDErr, teamErr, keyErr); err != nil {
		return "", err
	}
	return cachedToken(keyID+team+keyPEM, func() (string, time.Duration, error) {
		key, isKey := parseKey(keyPEM).(*ecdsa.PrivateKey)
		if !isKey || key.Params().BitSize != 256 {
			return "", 0, errors.New("APNS_KEY_PEM is not the content of a .p8 file")
		}
		header := map[string]any{"alg": "ES256", "kid": keyID}
		claims := map[string]any{"iss": team, "iat": time.Now().Unix()}
		token, err := signJWT(header, claims, func(digest []byte) ([]byte, error) {
			r, s, err := ecdsa.Sign(rand.Reader, key, digest)
			if err != nil {
				return nil, err
			}
			return append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...), nil
		})
		return token, appleTokenLifetime, err
	})
}
