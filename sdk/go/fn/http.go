package fn

import (
	"encoding/json"
	"strings"
)

// Request is what Fetch sends.
type Request struct {
	// Method is GET when it is empty.
	Method  string
	URL     string
	Headers map[string]string
	// Body is nil for none, a []byte or a string, or anything else as JSON; JSON is declared as such
	// when Headers do not say what it is.
	Body any
}

// Response is what a server answered.
type Response struct {
	Status int
	// Headers have names like Content-Type. Some come more than once.
	Headers map[string][]string
	Body    []byte
}

// Header is the first value of a header, or empty. Letter case makes no difference.
func (r Response) Header(name string) string {
	for known, values := range r.Headers {
		if strings.EqualFold(known, name) && len(values) > 0 {
			return values[0]
		}
	}
	return ""
}

// JSON decodes the body.
func (r Response) JSON(into any) error { return json.Unmarshal(r.Body, into) }

// Fetch sends an HTTP request. Any answer of the server is a response, also one of status 404 or 500;
// an error means that there was none. Redirects are followed.
//
//	response, err := fn.Fetch(fn.Request{URL: "https://example.com/rates.json"})
func Fetch(request Request) (Response, error) {
	headers, body, err := message(request.Headers, request.Body)
	if err != nil {
		return Response{}, invalid("fetch", err)
	}
	method, methodLen := text(request.Method)
	url, urlLen := text(request.URL)
	list, listLen := raw(headers)
	bytes, bytesLen := raw(body)
	return answered(taken(turn(), httpFetch(method, methodLen, url, urlLen, list, listLen, bytes, bytesLen)))
}

// answered reads the platform's account of a response.
func answered(answer []byte) (Response, error) {
	var told struct {
		Status  int                 `json:"status"`
		Headers map[string][]string `json:"headers"`
		Body    string              `json:"body"`
		// All bytes of a body that is not a text.
		Bytes []byte `json:"body_base64"`
		Error string `json:"error"`
	}
	if len(answer) == 0 {
		return Response{}, &Error{Call: "fetch", Message: "the platform gave no answer"}
	}
	if err := json.Unmarshal(answer, &told); err != nil {
		return Response{}, &Error{Call: "fetch", Message: "the platform's answer: " + err.Error()}
	}
	if told.Error != "" {
		return Response{Status: told.Status}, &Error{Call: "fetch", Message: told.Error}
	}
	if told.Bytes == nil {
		told.Bytes = []byte(told.Body)
	}
	return Response{Status: told.Status, Headers: told.Headers, Body: told.Bytes}, nil
}

// SetResponse decides what an HTTP caller of this function gets, instead of the function's output.
// It needs `raw_http_response: true` in function.yaml.
//
//	fn.SetResponse(303, map[string]string{"Location": "/thanks"}, nil)
//
// The body is as in Request.
func SetResponse(status int, headers map[string]string, body any) error {
	return setResponse(status, headers, body)
}

// SetResponseHeaders is SetResponse for headers that come more than once, as Set-Cookie does.
func SetResponseHeaders(status int, headers map[string][]string, body any) error {
	return setResponse(status, headers, body)
}

// Stream adds to the body of the answer that SetResponse began. With `stream: true` in function.yaml the caller gets
// it at once, and the function waits while the caller does not read.
func Stream(data []byte) error { return done("stream", streamHTTPResponse(raw(data))) }

func setResponse[Value any](status int, headers map[string]Value, body any) error {
	list, content, err := message(headers, body)
	if err != nil {
		return invalid("set response", err)
	}
	fields, fieldsLen := raw(list)
	bytes, bytesLen := raw(content)
	return done("set response", setHTTPResponse(int32(status), fields, fieldsLen, bytes, bytesLen))
}

// message is headers as a JSON object, and a body.
func message[Value any](headers map[string]Value, body any) ([]byte, []byte, error) {
	var content []byte
	all := make(map[string]any, len(headers)+1)
	if body != nil {
		var err error
		if content, err = encoded(body); err != nil {
			return nil, nil, err
		}
		switch body.(type) {
		case []byte, string:
		default:
			all["Content-Type"] = "application/json"
		}
	}
	for name, value := range headers {
		if strings.EqualFold(name, "Content-Type") {
			name = "Content-Type"
		}
		all[name] = value
	}
	if len(all) == 0 {
		return nil, content, nil
	}
	list, err := json.Marshal(all)
	return list, content, err
}
