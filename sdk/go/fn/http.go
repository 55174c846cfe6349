package fn

import (
	"bytes"
	"encoding/json"
	"sort"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Request is an outbound HTTP request for Fetch.
type Request struct {
	// Method defaults to GET.
	Method  string
	URL     string
	Headers map[string]string
	// Body is nil, a []byte or a string. Any other type is sent as JSON, with that Content-Type unless Headers sets
	// one.
	Body any
}

// Response is the HTTP response that Fetch received.
type Response struct {
	Status int
	// Headers has canonical names such as Content-Type, each with all its values.
	Headers map[string][]string
	Body    []byte
}

// Header returns the first value of a header, or "". The name is case-insensitive.
func (r Response) Header(name string) string {
	for key, values := range r.Headers {
		if strings.EqualFold(key, name) && len(values) > 0 {
			return values[0]
		}
	}
	return ""
}

// JSON decodes the body.
func (r Response) JSON(into any) error { return json.Unmarshal(r.Body, into) }

// Fetch sends an HTTP request and follows redirects. It returns an error only if no response arrived: a status such
// as 404 or 500 is not an error.
//
//	response, err := fn.Fetch(fn.Request{URL: "https://example.com/rates.json"})
func Fetch(request Request) (Response, error) {
	if err := checkHeaders("fetch", request.Headers); err != nil {
		return Response{}, err
	}
	headers, body, err := message(request.Headers, request.Body)
	if err != nil {
		return Response{}, invalid("fetch", err)
	}
	method, methodLen := text(request.Method)
	url, urlLen := text(request.URL)
	list, listLen := raw(headers)
	content, contentLen := raw(body)
	lock := lockHost()
	defer lock.unlock()
	return parseResponse(lock, takeBuffer(httpFetchBytes(method, methodLen, url, urlLen, list, listLen, content, contentLen)))
}

// parseResponse decodes the result of http_fetch_bytes.
func parseResponse(lock hostLock, data []byte) (Response, error) {
	if len(data) == 0 {
		return Response{}, lock.failure("fetch")
	}
	var response Response
	var problem string
	end := bytes.LastIndexByte(data, '\n')
	// A copy, so that a header that the program keeps does not keep the body.
	in := jsonReader{data: bytes.Clone(data[end+1:])}
	for ok := in.enter('{'); ok && in.more(); {
		switch in.text() {
		case "status":
			response.Status = int(in.integer())
		case "headers":
			response.Headers = in.lists()
		case "error":
			problem = in.text()
		default:
			in.raw()
		}
	}
	if problem != "" {
		return response, lock.envelopeError("fetch", "", problem)
	}
	if in.broken || end < 0 {
		return Response{}, &Error{Call: "fetch", Code: "INTERNAL", Message: "invalid platform response: not the expected JSON"}
	}
	response.Body = data[:end:end]
	return response, nil
}

// SetResponse sets the status, headers and body of the HTTP response, which replaces the function's output. It
// requires `raw_http_response: true` in function.yaml.
//
//	fn.SetResponse(303, map[string]string{"Location": "/thanks"}, nil)
//
// The body is as in Request.
func SetResponse(status int, headers map[string]string, body any) error {
	return setResponse(status, headers, body)
}

// SetResponseHeaders is like SetResponse for headers with several values, such as Set-Cookie.
func SetResponseHeaders(status int, headers map[string][]string, body any) error {
	return setResponse(status, headers, body)
}

// Stream appends to the body of the response that SetResponse started. With `stream: true` in function.yaml the
// data is sent immediately, and Stream blocks while the client is not reading.
func Stream(data []byte) error {
	return checkSuccess("stream", lockHost(), streamHTTPResponse(raw(data)))
}

func setResponse[Value string | []string](status int, headers map[string]Value, body any) error {
	if err := checkHeaders("set response", headers); err != nil {
		return err
	}
	list, content, err := message(headers, body)
	if err != nil {
		return invalid("set response", err)
	}
	fields, fieldsLen := raw(list)
	data, dataLen := raw(content)
	return checkSuccess("set response", lockHost(), setHTTPResponse(uint32(status), fields, fieldsLen, data, dataLen))
}

// checkHeaders does not quote a value, which may be a credential.
func checkHeaders[Value string | []string](call string, headers map[string]Value) error {
	for name, value := range headers {
		isValid := utf8.ValidString(name)
		switch value := any(value).(type) {
		case string:
			isValid = isValid && utf8.ValidString(value)
		case []string:
			for _, item := range value {
				isValid = isValid && utf8.ValidString(item)
			}
		}
		if !isValid {
			return invalidArgument(call, "the header "+strconv.Quote(name)+" is not UTF-8")
		}
	}
	return nil
}

// message encodes the headers, as a JSON object, and the body.
func message[Value string | []string](headers map[string]Value, body any) (list, content []byte, err error) {
	isJSON := false
	if body != nil {
		if content, err = encoded(body); err != nil {
			return nil, nil, err
		}
		switch body.(type) {
		case []byte, string:
		default:
			isJSON = true
		}
	}
	if len(headers) == 0 && !isJSON {
		return nil, content, nil
	}
	names := make([]string, 0, len(headers))
	for name := range headers {
		names = append(names, name)
	}
	sort.Strings(names)
	list = append(make([]byte, 0, 128), '{')
	hasType := false
	for _, name := range names {
		value := headers[name]
		if strings.EqualFold(name, "Content-Type") {
			if hasType {
				continue
			}
			name, hasType = "Content-Type", true
		}
		list = append(appendQuoted(appendComma(list), name), ':')
		switch value := any(value).(type) {
		case string:
			list = appendQuoted(list, value)
		case []string:
			if value == nil {
				list = append(list, "null"...)
				break
			}
			list = append(list, '[')
			for _, item := range value {
				list = appendQuoted(appendComma(list), item)
			}
			list = append(list, ']')
		}
	}
	if isJSON && !hasType {
		list = append(appendComma(list), `"Content-Type":"application/json"`...)
	}
	return append(list, '}'), content, nil
}
