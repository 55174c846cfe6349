package fn

import (
	"encoding/json"
	"time"
)

// IssueToken signs a JWT that authenticates an end user, whom functions then see in Caller. Claims may be nil. The
// token's TTL is in whole seconds and at most one day; 0 means 15 minutes.
//
//	token, err := fn.IssueToken("ada", nil, time.Hour)
func IssueToken(user string, claims map[string]string, ttl time.Duration) (string, error) {
	request := struct {
		Subject string            `json:"subject"`
		Custom  map[string]string `json:"custom,omitempty"`
		TTL     int64             `json:"expires_in,omitempty"`
	}{user, claims, seconds(ttl)}
	body, err := encodeJSON(request)
	if err != nil {
		return "", invalid("issue token", err)
	}
	var issued struct {
		Token string `json:"access_token"`
		Error string `json:"error"`
	}
	bytes, length := raw(body)
	lock := lockHost()
	defer lock.unlock()
	if json.Unmarshal(takeBuffer(issueToken(bytes, length)), &issued) != nil {
		return "", lock.failure("issue token")
	}
	if issued.Error != "" {
		return "", lock.envelopeError("issue token", "", issued.Error)
	}
	return issued.Token, nil
}

// HashPassword returns a password hash to store.
func HashPassword(password string) (string, error) {
	hash, err := requiredBytes("hash password", lockHost(), hashPassword(text(password)))
	return string(hash), err
}

// VerifyPassword reports whether a password matches a hash from HashPassword or from bcrypt. A wrong password is no
// error, but a hash in an unknown format is. An empty hash returns false after the same delay, so timing does not
// reveal whether a user exists.
func VerifyPassword(password, hash string) (bool, error) {
	passwordPtr, passwordLen := text(password)
	hashPtr, hashLen := text(hash)
	matches, err := ambiguousNumber(
		"verify password", 0, lockHost(), int64(checkPassword(passwordPtr, passwordLen, hashPtr, hashLen)),
	)
	return matches == 1, err
}
