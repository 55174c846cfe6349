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
	body, err := json.Marshal(request)
	if err != nil {
		return "", invalid("issue token", err)
	}
	var issued struct {
		Token string `json:"access_token"`
		Error string `json:"error"`
	}
	bytes, length := raw(body)
	if err := json.Unmarshal(takeResult(lockHost(), issueToken(bytes, length)), &issued); err != nil {
		return "", &Error{Call: "issue token", Message: "the platform returned no response"}
	}
	if issued.Error != "" {
		return "", &Error{Call: "issue token", Message: issued.Error}
	}
	return issued.Token, nil
}

// HashPassword returns a password hash to store.
func HashPassword(password string) (string, error) {
	hash := takeResult(lockHost(), hashPassword(text(password)))
	if len(hash) == 0 {
		return "", &Error{Call: "hash password", Message: "refused; the log has the reason"}
	}
	return string(hash), nil
}

// CheckPassword reports whether a password matches a hash. An empty hash returns false after the same delay, so timing
// does not reveal whether a user exists.
func CheckPassword(password, hash string) bool {
	passwordPtr, passwordLen := text(password)
	hashPtr, hashLen := text(hash)
	return checkPassword(passwordPtr, passwordLen, hashPtr, hashLen) == 1
}
