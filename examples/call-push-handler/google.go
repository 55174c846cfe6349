package main

import (
	"bytes"
	"crypto"
	"crypto/rsa"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"orama/fn"
)

// google sends a message through Firebase Cloud Messaging.
func google(to device, call invite) error {
	token, err := googleToken()
	if err != nil {
		return err
	}
	message := map[string]any{
		"token":   to.PushToken,
		"data":    map[string]string{"caller": call.CallerName, "type": call.CallType},
		"android": map[string]string{"priority": "HIGH", "ttl": fmt.Sprintf("%.0fs", ringTime.Seconds())},
	}
	reply, err := fn.Fetch(fn.Request{
		Method:  "POST",
		URL:     fn.Env("FCM_URL"),
		Headers: map[string]string{"Authorization": "Bearer " + token},
		Body:    map[string]any{"message": message},
	})
	switch {
	case err != nil || reply.Status == 200:
		return err
	// A wrong URL gives 404 too.
	case reply.Status == 404 && bytes.Contains(reply.Body, []byte(`"UNREGISTERED"`)):
		return errUnregistered
	}
	return fmt.Errorf("FCM responded with %d: %s", reply.Status, reply.Body)
}

func googleToken() (string, error) {
	secret, err := fn.Secret("FCM_SERVER_KEY")
	if !strings.Contains(secret, "{") {
		// This is an access token, which is enough for an hour's trial.
		return secret, err
	}
	return cachedToken(secret, func() (string, time.Duration, error) { return requestAccessToken(secret) })
}

// requestAccessToken signs in with the JSON key of a service account.
func requestAccessToken(keyFile string) (string, time.Duration, error) {
	var account struct {
		Email    string `json:"client_email"`
		Key      string `json:"private_key"`
		TokenURI string `json:"token_uri"`
	}
	err := json.Unmarshal([]byte(keyFile), &account)
	key, isKey := parseKey(account.Key).(*rsa.PrivateKey)
	if err != nil || !isKey {
		return "", 0, errors.New("FCM_SERVER_KEY is not the JSON key of a service account")
	}
	now := time.Now().Unix()
	claims := map[string]any{
		"iss":   account.Email,
		"aud":   account.TokenURI,
		"scope": "https://www.googleapis.com/auth/firebase.messaging",
		"iat":   now,
		"exp":   now + 3600,
	}
	assertion, err := signJWT(map[string]any{"alg": "RS256", "typ": "JWT"}, claims, func(digest []byte) ([]byte, error) {
		return rsa.SignPKCS1v15(nil, key, crypto.SHA256, digest)
	})
	if err != nil {
		return "", 0, err
	}
	form := url.Values{"grant_type": {"urn:ietf:params:oauth:grant-type:jwt-bearer"}, "assertion": {assertion}}
	reply, err := fn.Fetch(fn.Request{
		Method:  "POST",
		URL:     account.TokenURI,
		Headers: map[string]string{"Content-Type": "application/x-www-form-urlencoded"},
		Body:    form.Encode(),
	})
	if err != nil {
		return "", 0, err
	}
	var grant struct {
		Token   string `json:"access_token"`
		Seconds int    `json:"expires_in"`
		Error   string `json:"error"`
	}
	if reply.JSON(&grant) != nil || grant.Token == "" || grant.Seconds <= 0 {
		return "", 0, fmt.Errorf("the token endpoint responded with %d %s", reply.Status, grant.Error)
	}
	return grant.Token, time.Duration(grant.Seconds) * time.Second * 3 / 4, nil
}
