// Reads, writes to, waits for and cancels the host's asynchronous operations, which are WASI descriptors.
#include <wasi/api.h>

#include "engine.h"

// readFrame(descriptor): { kind, data }, null at the end, or undefined if no frame has arrived.
FUNCTION(read_frame) {
    uint32_t descriptor, length;
    if (JS_ToUint32(js, &descriptor, arguments[0])) return JS_EXCEPTION;
    uint8_t header[5];
    __wasi_size_t read;
    __wasi_errno_t error = __wasi_fd_read(descriptor, &(__wasi_iovec_t){header, sizeof header}, 1, &read);
    if (error == __WASI_ERRNO_AGAIN) return JS_UNDEFINED;
    if (error) return JS_ThrowPlainError(js, "the operation was cancelled when the call that started it ended");
    if (read == 0) return JS_NULL;

    // A frame arrives as a whole.
    memcpy(&length, header + 1, sizeof length);
    uint8_t *start = malloc(length ? length : 1);
    if (!start) return JS_ThrowOutOfMemory(js);
    if (length > 0) (void)__wasi_fd_read(descriptor, &(__wasi_iovec_t){start, length}, 1, &read);
    JSValue data = bytes_adopt(js, start, length);
    if (JS_IsException(data)) return data;
    JSValue frame = JS_NewObject(js);
    JS_DefinePropertyValueStr(js, frame, "kind", JS_NewInt32(js, header[0]), JS_PROP_C_W_E);
    JS_DefinePropertyValueStr(js, frame, "data", data, JS_PROP_C_W_E);
    return frame;
}

// send(descriptor, bytes): how many bytes the operation's input had room for, or -1 if it takes no more.
FUNCTION(send_bytes) {
    uint32_t descriptor;
    Bytes bytes;
    if (JS_ToUint32(js, &descriptor, arguments[0]) || !bytes_of(js, arguments[1], &bytes)) return JS_EXCEPTION;
    __wasi_size_t written;
    __wasi_errno_t error = __wasi_fd_write(descriptor, &(__wasi_ciovec_t){bytes.start, bytes.length}, 1, &written);
    bytes_free(js, &bytes);
    if (error) return JS_NewInt32(js, error == __WASI_ERRNO_AGAIN ? 0 : -1);
    return JS_NewInt32(js, written);
}

// shutdown(descriptor): ends the operation's input.
FUNCTION(shut_down) {
    uint32_t descriptor;
    if (JS_ToUint32(js, &descriptor, arguments[0])) return JS_EXCEPTION;
    (void)__wasi_sock_shutdown(descriptor, __WASI_SDFLAGS_WR);
    return JS_UNDEFINED;
}

// poll(descriptors, milliseconds): waits until a descriptor is ready or the timeout, and returns the ready ones. A
// negated descriptor waits for room to write, and any other for something to read.
FUNCTION(poll_descriptors) {
    int64_t length;
    double milliseconds;
    if (JS_GetLength(js, arguments[0], &length) || JS_ToFloat64(js, &milliseconds, arguments[1])) return JS_EXCEPTION;
    __wasi_subscription_t *wanted = calloc(length + 1, sizeof *wanted + sizeof(__wasi_event_t));
    if (!wanted) return JS_ThrowOutOfMemory(js);
    __wasi_event_t *events = (__wasi_event_t *)(wanted + length + 1);
    for (uint32_t i = 0; i < length; i++) {
        int32_t descriptor = 0;
        JS_ToInt32(js, &descriptor, JS_GetPropertyUint32(js, arguments[0], i));
        wanted[i].userdata = descriptor;
        wanted[i].u.tag = descriptor < 0 ? __WASI_EVENTTYPE_FD_WRITE : __WASI_EVENTTYPE_FD_READ;
        // Both kinds of subscription have the same layout.
        wanted[i].u.u.fd_read.file_descriptor = abs(descriptor);
    }
    // Longer than any invocation, and so as good as no timeout.
    if (!(milliseconds < 1e9)) milliseconds = 1e9;
    wanted[length].u.tag = __WASI_EVENTTYPE_CLOCK;
    wanted[length].u.u.clock.id = __WASI_CLOCKID_MONOTONIC;
    wanted[length].u.u.clock.timeout = milliseconds > 0 ? milliseconds * 1e6 : 0;

    __wasi_size_t stored = 0;
    (void)__wasi_poll_oneoff(wanted, events, length + 1, &stored);
    JSValue ready = JS_NewArray(js);
    for (uint32_t i = 0, found = 0; i < stored; i++)
        if (events[i].type != __WASI_EVENTTYPE_CLOCK)
            JS_DefinePropertyValueUint32(js, ready, found++, JS_NewInt32(js, events[i].userdata), JS_PROP_C_W_E);
    free(wanted);
    return ready;
}

FUNCTION(close_descriptor) {
    uint32_t descriptor;
    if (JS_ToUint32(js, &descriptor, arguments[0])) return JS_EXCEPTION;
    (void)__wasi_fd_close(descriptor);
    return JS_UNDEFINED;
}

void add_operation_functions(JSContext *js, JSValueConst object) {
    JS_SetPropertyStr(js, object, "readFrame", JS_NewCFunction(js, read_frame, "readFrame", 1));
    JS_SetPropertyStr(js, object, "send", JS_NewCFunction(js, send_bytes, "send", 2));
    JS_SetPropertyStr(js, object, "shutdown", JS_NewCFunction(js, shut_down, "shutdown", 1));
    JS_SetPropertyStr(js, object, "poll", JS_NewCFunction(js, poll_descriptors, "poll", 2));
    JS_SetPropertyStr(js, object, "close", JS_NewCFunction(js, close_descriptor, "close", 1));
}
