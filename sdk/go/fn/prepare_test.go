package fn

import (
	"reflect"
	"testing"
	"time"
)

type tree struct {
	Name  string
	At    time.Time
	Left  *tree
	Kids  []tree
	ByKey map[string]tree
	Any   any
	own   int
}

// customJSON has JSON methods, which must not be called during preparation.
type customJSON struct{}

var called int

func (customJSON) MarshalJSON() ([]byte, error) { called++; return []byte("1"), nil }
func (*customJSON) UnmarshalJSON([]byte) error  { called++; return nil }

func TestTypesArePreparedWithTheirElements(t *testing.T) {
	var value tree
	if !withElements(reflect.ValueOf(&value).Elem(), map[reflect.Type]bool{}) {
		t.Fatal("withElements rejected the type")
	}
	if value.Left == nil || len(value.Kids) != 1 || len(value.ByKey) != 1 || value.Any == nil {
		t.Errorf("got %+v", value)
	}
	prepareType[tree]()
	prepareType[*tree]()
	prepareType[map[int][]*tree]()
	prepareType[any]()
	prepareType[error]()
	prepareType[func()]()
	prepareType[string]()
	prepareType[[]byte]()
}

func TestCustomJSONMethodsAreNotCalled(t *testing.T) {
	prepareType[customJSON]()
	prepareType[[]customJSON]()
	prepareType[struct{ In map[string]*customJSON }]()
	prepareType[map[customJSON]int]()
	if called != 0 {
		t.Errorf("%d calls", called)
	}
}
