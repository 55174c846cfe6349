package main

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"time"

	"orama/fn"
)

// apple builds a VoIP notification for the Apple Push Notification service.
func apple(to device, call invite) (fn.Request, error) {
	token, err := appleToken(time.Now())
	return fn.Request{
		Method: "POST",
		URL:    fn.Env("APNS_URL") + "/3/device/" + to.PushToken,
		Headers: map[string]string{
			"Authorization":  "bearer " + token,
			"Apns-Push-Type": "voip",
			"Apns-Topic":     fn.Env("APNS_TOPIC"),
		},
		Body: map[string]string{"caller": call.CallerName, "type": call.CallType},
	}, err
}

// appleToken creates the JWT that authenticates the sender, signed with the key from Apple.
func appleToken(now time.Time) (string, error) {
	keyID, err := fn.Secret("APNS_KEY_ID")
	if err != nil {
		return "", err
	}
	team, err := fn.Secret("APNS_TEAM_ID")
	if err != nil {
		return "", err
	}
	text, err := fn.Secret("APNS_KEY_PEM")
	if err != nil {
		return "", err
	}
	block, _ := pem.Decode([]byte(text))
	if block == nil {
		return "", errors.New("APNS_KEY_PEM is no PEM file")
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	key, known := parsed.(*ecdsa.PrivateKey)
	if err != nil || !known {
		return "", errors.New("APNS_KEY_PEM holds no key for signing")
	}
	header, _ := json.Marshal(map[string]string{"alg": "ES256", "kid": keyID})
	claims, _ := json.Marshal(map[string]any{"iss": team, "iat": now.Unix()})
	signed := base64.RawURLEncoding.EncodeToString(header) + "." + base64.RawURLEncoding.EncodeToString(claims)
	digest := sha256.Sum256([]byte(signed))
	r, s, err := ecdsa.Sign(rand.Reader, key, digest[:])
	if err != nil {
		return "", err
	}
	signature := make([]byte, 64)
	r.FillBytes(signature[:32])
	s.FillBytes(signature[32:])
	return signed + "." + base64.RawURLEncoding.EncodeToString(signature), nil
}
