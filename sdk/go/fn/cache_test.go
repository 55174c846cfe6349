package fn

import (
	"math"
	"testing"
	"time"
)

func TestAPassedDeadlineNeverMeansNoExpiry(t *testing.T) {
	for ttl, want := range map[time.Duration]int64{
		-time.Hour: -3600, -time.Second: -1, -time.Millisecond: -1, -1: -1,
		0: 0, 1: 1, time.Second: 1, time.Second + 1: 2, math.MaxInt64: 9223372037,
	} {
		if got := seconds(ttl); got != want {
			t.Errorf("%s: got %d, want %d", ttl, got, want)
		}
	}
	if cacheSeconds(-1) != 0 || cacheSeconds(-2) != -1 {
		t.Error("only -1 means no expiry in the cache")
	}
}
