package fn

import (
	"fmt"
	"strings"
)

// Identity is the authenticated caller. All fields are empty for an anonymous caller.
type Identity struct {
	// Wallet is the subject of the caller's token, or the namespace for an API key.
	Wallet string
	// Subject is the subject of the caller's token, and empty without one.
	Subject string
}

// Caller returns the identity of the caller.
func Caller() Identity {
	return Identity{
		Wallet:  string(takeResult(lockHost(), getCallerWallet())),
		Subject: string(takeResult(lockHost(), getCallerJWTSubject())),
	}
}

// Claim returns a custom claim of the caller's JWT, or "".
func (Identity) Claim(name string) string {
	return string(takeResult(lockHost(), getCallerClaim(text(name))))
}

// TriggerKind is what started an invocation.
type TriggerKind uint32

const (
	// TriggerHTTP is a request, including an asynchronous one without a key of the namespace.
	TriggerHTTP TriggerKind = iota
	TriggerWebSocket
	// TriggerTopic is a published message.
	TriggerTopic
	TriggerCron
	// TriggerFunction is another function, or an asynchronous request with a key of the namespace.
	TriggerFunction
	TriggerWorkflow
	TriggerQueue
	TriggerObject
)

// The results of get_trigger with `ws_events`.
const (
	triggerSocketOpen = 8 + iota
	triggerSocketFrame
	triggerSocketClose
)

// Trigger returns what started the invocation. Unlike the input, a caller cannot forge it.
func Trigger() TriggerKind {
	kind := getTrigger()
	if kind >= triggerSocketOpen && kind <= triggerSocketClose {
		return TriggerWebSocket
	}
	return TriggerKind(kind)
}

// RequestID returns the request ID, as shown in the X-Request-ID response header and in the logs.
func RequestID() string { return string(takeResult(lockHost(), getRequestID())) }

// Env returns an environment variable from `env` in function.yaml, or "". So does os.Getenv.
func Env(name string) string { return string(takeResult(lockHost(), getEnv(text(name)))) }

// Secret returns a secret of the namespace. A missing or empty secret is an error with the code NOT_FOUND. A secret
// that cannot be decrypted has another code.
func Secret(name string) (string, error) {
	secret, err := optionalBytes("secret", lockHost(), getSecret(text(name)))
	if err == nil && len(secret) == 0 {
		err = &Error{Call: "secret", Code: "NOT_FOUND", Message: fmt.Sprintf(
			"there is no %s; `orama function secrets set %s` sets it", name, name)}
	}
	return string(secret), err
}

// Log writes a line to the invocation's log, formatted like fmt.Println.
func Log(words ...any) { logInfo(text(line(words))) }

// LogWarn is like Log, at level warn.
func LogWarn(words ...any) { logWarn(text(line(words))) }

// LogError is like Log, at level error.
func LogError(words ...any) { logError(text(line(words))) }

func line(words []any) string { return strings.TrimSuffix(fmt.Sprintln(words...), "\n") }
