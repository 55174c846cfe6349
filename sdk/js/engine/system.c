// Native primitives for the runtime: UTF-8, input and output, time, random numbers and the job queue.
#include <sys/time.h>
#include <wasi/api.h>

#include "engine.h"

// QuickJS encodes a lone surrogate as three bytes. Replace it in place with U+FFFD, which has the same length.
static void replace_surrogates(uint8_t *text, size_t length) {
    uint8_t *end = text + length;
    for (uint8_t *at = text; (at = memchr(at, 0xED, end - at)); at++)
        if (at[1] >= 0xA0) memcpy(at, "\xEF\xBF\xBD", 3);
}

bool bytes_of(JSContext *js, JSValueConst value, Bytes *bytes) {
    *bytes = (Bytes){0};
    if (JS_GetTypedArrayType(value) == JS_TYPED_ARRAY_UINT8) {
        bytes->start = JS_GetUint8Array(js, &bytes->length, value);
        return bytes->start || !JS_HasException(js);
    }
    bytes->text = JS_ToCStringLen(js, &bytes->length, value);
    if (!bytes->text) return false;
    // This modifies only non-ASCII strings, for which QuickJS returns a copy.
    replace_surrogates((uint8_t *)bytes->text, bytes->length);
    bytes->start = (const uint8_t *)bytes->text;
    return true;
}

void bytes_free(JSContext *js, Bytes *bytes) { JS_FreeCString(js, bytes->text); }

JSValue bytes_adopt(JSContext *js, uint8_t *start, size_t length) {
    JSValue array = JS_NewUint8ArrayCopy(js, length ? start : (const uint8_t *)"", length);
    free(start);
    return array;
}

static bool input_is_streamed(void) {
    __wasi_fdstat_t stat;
    return __wasi_fd_fdstat_get(0, &stat) == 0 && stat.fs_filetype == __WASI_FILETYPE_SOCKET_STREAM;
}

// Returns undefined for an empty input, and null for a streamed request body, which the runtime reads with `readInput`.
JSValue read_input(JSContext *js) {
    if (input_is_streamed()) {
        (void)__wasi_fd_fdstat_set_flags(0, __WASI_FDFLAGS_NONBLOCK);
        return JS_NULL;
    }
    uint8_t *input = NULL;
    size_t length = 0;
    // A read that does not fill the buffer has reached the end.
    for (size_t capacity = 2048, read;; capacity *= 2) {
        if (!(input = realloc(input, capacity))) return JS_ThrowOutOfMemory(js);
        __wasi_iovec_t rest = {input + length, capacity - length};
        if (__wasi_fd_read(0, &rest, 1, (__wasi_size_t *)&read) != 0) break;
        if ((length += read) < capacity) break;
    }
    if (length > 0) return bytes_adopt(js, input, length);
    free(input);
    return JS_UNDEFINED;
}

FUNCTION(is_input_streamed) { return JS_NewBool(js, input_is_streamed()); }

static void *resize_buffer(JSRuntime *runtime, void *opaque, void *start, size_t length) {
    return js_realloc_rt(runtime, start, length);
}

// readInput(capacity): the next chunk of a streamed request body, null at its end, or undefined if nothing has arrived.
FUNCTION(read_input_chunk) {
    uint32_t capacity;
    if (JS_ToUint32(js, &capacity, arguments[0])) return JS_EXCEPTION;
    uint8_t *start = js_malloc(js, capacity);
    if (!start) return JS_EXCEPTION;
    __wasi_size_t length;
    __wasi_errno_t error = __wasi_fd_read(0, &(__wasi_iovec_t){start, capacity}, 1, &length);
    if (error || length == 0) {
        js_free(js, start);
        if (error == __WASI_ERRNO_AGAIN) return JS_UNDEFINED;
        if (!error) return JS_NULL;
        return JS_ThrowTypeError(js, "the request body is incomplete: the response has already been sent, or the "
                                     "client has disconnected, is too slow, or has exceeded the size limit");
    }
    // The array takes over the buffer, without a copy.
    uint8_t *shrunk = js_realloc_rt(JS_GetRuntime(js), start, length);
    return JS_NewUint8Array(js, shrunk ? shrunk : start, length, resize_buffer, NULL, false);
}

void write_all(int descriptor, const uint8_t *start, size_t length) {
    for (__wasi_size_t written; length > 0; start += written, length -= written) {
        __wasi_ciovec_t rest = {start, length};
        if (__wasi_fd_write(descriptor, &rest, 1, &written) != 0) return;
    }
}

// Replaces libc's version. The time is 0 in top-level code, so that every node produces the same snapshot.
int gettimeofday(struct timeval *now, void *zone) {
    __wasi_timestamp_t nanos = 0;
    if (!at_top_level) (void)__wasi_clock_time_get(__WASI_CLOCKID_REALTIME, 1000, &nanos);
    *now = (struct timeval){nanos / 1000000000, nanos % 1000000000 / 1000};
    return 0;
}

// The length of the character at `at`, or the negated length of an invalid sequence, as in the Encoding Standard.
static int character_length(const uint8_t *at, const uint8_t *end) {
    uint8_t first = *at;
    if (first < 0x80) return 1;
    if (first < 0xC2 || first > 0xF4) return -1;
    int length = first < 0xE0 ? 2 : first < 0xF0 ? 3 : 4;
    uint8_t lowest = first == 0xE0 ? 0xA0 : first == 0xF0 ? 0x90 : 0x80;
    uint8_t highest = first == 0xED ? 0x9F : first == 0xF4 ? 0x8F : 0xBF;
    for (int i = 1; i < length; i++, lowest = 0x80, highest = 0xBF)
        if (at + i == end || at[i] < lowest || at[i] > highest) return -i;
    return length;
}

// decode(bytes, strictly): decodes UTF-8. Invalid bytes are replaced, or with `strictly` make the result undefined.
FUNCTION(decode) {
    Bytes bytes;
    if (!bytes_of(js, arguments[0], &bytes)) return JS_EXCEPTION;
    const uint8_t *at = bytes.start, *end = at + bytes.length;
    for (int step; at < end && (step = character_length(at, end)) > 0;) at += step;
    JSValue text = JS_UNDEFINED;
    if (at == end) {
        text = JS_NewStringLen(js, (const char *)bytes.start, bytes.length);
    } else if (!JS_ToBool(js, arguments[1])) {
        char *repaired = js_malloc(js, 3 * bytes.length), *to = repaired;
        for (at = bytes.start; repaired && at < end;) {
            int step = character_length(at, end), length = step > 0 ? step : 3;
            memcpy(to, step > 0 ? (const char *)at : "\xEF\xBF\xBD", length);
            to += length;
            at += abs(step);
        }
        text = repaired ? JS_NewStringLen(js, repaired, to - repaired) : JS_EXCEPTION;
        js_free(js, repaired);
    }
    bytes_free(js, &bytes);
    return text;
}

FUNCTION(encode) {
    Bytes bytes;
    if (!bytes_of(js, arguments[0], &bytes)) return JS_EXCEPTION;
    JSValue array = JS_NewUint8ArrayCopy(js, bytes.start, bytes.length);
    bytes_free(js, &bytes);
    return array;
}

// indexOf(bytes, pattern, from): the offset of the first match at or after `from`, or -1.
FUNCTION(index_of) {
    uint32_t from;
    Bytes bytes, pattern;
    if (JS_ToUint32(js, &from, arguments[2]) || !bytes_of(js, arguments[0], &bytes)) return JS_EXCEPTION;
    JSValue offset = JS_EXCEPTION;
    if (bytes_of(js, arguments[1], &pattern)) {
        const uint8_t *match = NULL;
        if (from < bytes.length) match = memmem(bytes.start + from, bytes.length - from, pattern.start, pattern.length);
        offset = JS_NewInt32(js, match ? match - bytes.start : -1);
        bytes_free(js, &pattern);
    }
    bytes_free(js, &bytes);
    return offset;
}

// write(descriptor, data)
FUNCTION(write_to) {
    Bytes bytes;
    if (!bytes_of(js, arguments[1], &bytes)) return JS_EXCEPTION;
    write_all(JS_VALUE_GET_INT(arguments[0]), bytes.start, bytes.length);
    bytes_free(js, &bytes);
    return JS_UNDEFINED;
}

FUNCTION(exit_with) { __wasi_proc_exit(JS_VALUE_GET_INT(arguments[0])); }

FUNCTION(is_at_top_level) { return JS_NewBool(js, at_top_level); }

// The monotonic clock, in milliseconds.
FUNCTION(now) {
    __wasi_timestamp_t nanos = 0;
    if (!at_top_level) (void)__wasi_clock_time_get(__WASI_CLOCKID_MONOTONIC, 1000, &nanos);
    return JS_NewFloat64(js, nanos / 1e6);
}

FUNCTION(sleep_for) {
    double milliseconds;
    if (JS_ToFloat64(js, &milliseconds, arguments[0])) return JS_EXCEPTION;
    __wasi_subscription_t timer = {.u.tag = __WASI_EVENTTYPE_CLOCK};
    timer.u.u.clock = (__wasi_subscription_clock_t){.id = __WASI_CLOCKID_MONOTONIC, .timeout = milliseconds * 1e6};
    __wasi_event_t event;
    __wasi_size_t events;
    (void)__wasi_poll_oneoff(&timer, &event, 1, &events);
    return JS_UNDEFINED;
}

static bool fill_randomly(JSContext *js, void *start, size_t length) {
    if (at_top_level)
        JS_ThrowPlainError(js, "random values cannot be made at the top level, which runs once for all calls: "
                               "make them in a handler");
    else if (__wasi_random_get(start, length) != 0)
        JS_ThrowPlainError(js, "the random number generator failed");
    else
        return true;
    return false;
}

FUNCTION(fill) {
    size_t length;
    uint8_t *start = JS_GetUint8Array(js, &length, arguments[0]);
    return start && fill_randomly(js, start, length) ? JS_UNDEFINED : JS_EXCEPTION;
}

static uint64_t random_state;

void forget_random_seed(void) { random_state = 0; }

// `Math.random` as SplitMix64, seeded on first use. QuickJS's own generator is seeded before the snapshot, so every
// invocation would get the same numbers. Top-level code uses the seed 0.
FUNCTION(random_number) {
    if (random_state == 0 && !at_top_level && !fill_randomly(js, &random_state, sizeof random_state))
        return JS_EXCEPTION;
    uint64_t mixed = random_state += 0x9E3779B97F4A7C15;
    mixed = (mixed ^ mixed >> 30) * 0xBF58476D1CE4E5B9;
    mixed = (mixed ^ mixed >> 27) * 0x94D049BB133111EB;
    return JS_NewFloat64(js, ((mixed ^ mixed >> 31) >> 11) * 0x1p-53);
}

// Runs microtasks until none is left. Rethrows an exception from a `queueMicrotask` callback.
FUNCTION(run_jobs) {
    JSContext *job;
    int ran;
    set_async_context(js, JS_UNDEFINED);
    do {
        ran = JS_ExecutePendingJob(JS_GetRuntime(js), &job);
        set_async_context(js, JS_UNDEFINED);
    } while (ran > 0);
    return ran < 0 ? JS_EXCEPTION : JS_UNDEFINED;
}

// resultOf(promise, pending): the promise's value, or `pending` if it is unsettled. Throws if it is rejected.
FUNCTION(result_of) {
    JSPromiseStateEnum state = JS_PromiseState(js, arguments[0]);
    if (state == JS_PROMISE_PENDING) return JS_DupValue(js, arguments[1]);
    JSValue result = JS_PromiseResult(js, arguments[0]);
    return state == JS_PROMISE_REJECTED ? JS_Throw(js, result) : result;
}

// toObject(names, values): like `Object.fromEntries` of their pairs.
FUNCTION(to_object) {
    int64_t length;
    if (JS_GetLength(js, arguments[0], &length)) return JS_EXCEPTION;
    JSValue object = JS_NewObject(js);
    for (uint32_t i = 0; i < length && !JS_IsException(object); i++) {
        JSValue name = JS_GetPropertyUint32(js, arguments[0], i);
        JSAtom key = JS_ValueToAtom(js, name);
        if (key == JS_ATOM_NULL ||
            JS_DefinePropertyValue(js, object, key, JS_GetPropertyUint32(js, arguments[1], i), JS_PROP_C_W_E) < 0) {
            JS_FreeValue(js, object);
            object = JS_EXCEPTION;
        }
        JS_FreeAtom(js, key);
        JS_FreeValue(js, name);
    }
    return object;
}

void add_system_functions(JSContext *js, JSValueConst object) {
    static const struct {
        const char *name;
        int arguments;
        JSCFunction *function;
    } functions[] = {
        {"decode", 2, decode}, {"encode", 1, encode}, {"write", 2, write_to},
        {"exit", 1, exit_with}, {"now", 0, now},       {"sleep", 1, sleep_for},
        {"fill", 1, fill},     {"random", 0, random_number}, {"runJobs", 0, run_jobs},
        {"resultOf", 2, result_of}, {"atTopLevel", 0, is_at_top_level}, {"toObject", 2, to_object},
        {"isInputStreamed", 0, is_input_streamed}, {"readInput", 1, read_input_chunk}, {"indexOf", 3, index_of},
    };
    for (size_t i = 0; i < COUNT(functions); i++) {
        JSValue function = JS_NewCFunction(js, functions[i].function, functions[i].name, functions[i].arguments);
        JS_SetPropertyStr(js, object, functions[i].name, function);
    }
}
