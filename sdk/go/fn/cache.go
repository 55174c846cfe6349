package fn

import "time"

// CacheGet reads the value of a key into the pointer value, and reports whether the key exists. An empty value
// counts as missing, and an outage is an error. A *[]byte or a *string receives the raw bytes; other types are decoded
// from JSON.
func CacheGet(key string, value any) (bool, error) {
	found, err := optionalBytes("cache get", lockHost(), cacheGet(text(key)))
	if len(found) == 0 {
		return false, err
	}
	if err := decode(found, value); err != nil {
		return true, invalid("cache get", err)
	}
	return true, nil
}

// CacheSet stores a value in the namespace's cache. The TTL is rounded up to whole seconds; with 0 the entry stays
// until it is deleted or evicted. A []byte or a string is stored as is, other types as JSON. A negative TTL
// deletes the key.
func CacheSet(key string, value any, ttl time.Duration) error {
	data, err := encoded(value)
	if err != nil {
		return invalid("cache set", err)
	}
	if ttl < 0 {
		// The entry has already expired.
		return CacheDelete(key)
	}
	name, nameLen := text(key)
	bytes, bytesLen := raw(data)
	return checkSuccess("cache set", lockHost(), cachePut(name, nameLen, bytes, bytesLen, seconds(ttl)))
}

// CacheSetIfAbsent is like CacheSet, but stores the value only if the key is missing, and reports whether it did.
// Exactly one of several concurrent calls succeeds, so the key can serve as a lock.
func CacheSetIfAbsent(key string, value any, ttl time.Duration) (bool, error) {
	const call = "cache set if absent"
	data, err := encoded(value)
	if err != nil {
		return false, invalid(call, err)
	}
	name, nameLen := text(key)
	bytes, bytesLen := raw(data)
	response, err := requiredNumber(call, lockHost(), cachePutIfAbsent(name, nameLen, bytes, bytesLen, cacheSeconds(ttl)))
	return response == 1, err
}

// seconds rounds up to whole seconds, so that nothing expires early. A negative TTL never becomes 0, which would
// mean no expiry.
func seconds(ttl time.Duration) int64 {
	whole := int64(ttl / time.Second)
	if ttl < 0 {
		return min(whole, -1)
	}
	if ttl%time.Second != 0 {
		whole++
	}
	return whole
}

// cacheSeconds also accepts -1, the usual way to say "no expiry" to a cache.
func cacheSeconds(ttl time.Duration) int64 {
	if ttl == -1 {
		return 0
	}
	return seconds(ttl)
}

// CacheDelete removes a key. A missing key is not an error.
func CacheDelete(key string) error {
	return checkSuccess("cache delete", lockHost(), cacheDelete(text(key)))
}

// CacheIncrement atomically adds to a counter and returns the new value. A missing counter starts at 0. The TTL, in
// whole seconds, applies only if this call creates the counter, which gives a fixed-window rate limit; 0 means no
// expiry. A value that is not an integer, or an overflow, is an error with the code CONFLICT.
//
//	count, err := fn.CacheIncrement("requests:"+user, 1, time.Minute)
func CacheIncrement(key string, by int64, ttl time.Duration) (int64, error) {
	name, nameLen := text(key)
	return ambiguousNumber("cache increment", 0, lockHost(), cacheIncrTTL(name, nameLen, by, seconds(ttl)))
}
