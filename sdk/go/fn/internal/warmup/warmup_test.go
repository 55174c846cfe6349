package warmup

import (
	"reflect"
	"testing"
	"time"
)

type tree struct {
	At    time.Time
	Left  *tree
	Kids  []tree
	ByKey map[string]tree
	Any   any
	own   int
}

var calls int

type marshaler struct{}
type zeroer int
type streamer struct{}

func (marshaler) MarshalText() ([]byte, error) { calls++; return nil, nil }
func (*zeroer) IsZero() bool                   { calls++; return true }
func (streamer) MarshalJSONTo(any) error       { return nil }

func isPlain(value any) bool {
	return (&inspection{seen: map[reflect.Type]bool{}}).isPlain(reflect.TypeOf(value))
}

func TestContainersGetAnElement(t *testing.T) {
	var value tree
	addElements(reflect.ValueOf(&value).Elem(), map[reflect.Type]bool{})
	if value.Left == nil || len(value.Kids) != 1 || len(value.ByKey) != 1 || value.Any == nil {
		t.Errorf("got %+v", value)
	}
	for _, value := range []any{value, map[int][]*tree{}, map[any]error{}, func() {}, struct{ tree }{}} {
		if Type(reflect.TypeOf(value)); !isPlain(value) {
			t.Errorf("%T is skipped", value)
		}
	}
}

func TestTypesWithMethodsAndLargeTypesAreSkipped(t *testing.T) {
	type hidden struct{ Field marshaler }
	type undecodable struct {
		*tree `json:"tree"`
	}
	type optional struct {
		Field zeroer `json:",omitzero"`
	}
	for _, value := range []any{
		marshaler{}, [1]marshaler{}, map[marshaler]int{}, struct{ In map[string]*marshaler }{},
		struct{ hidden }{}, optional{}, undecodable{}, streamer{}, [][1 << 20]byte{},
	} {
		if Type(reflect.TypeOf(value)); isPlain(value) || calls > 0 {
			t.Errorf("%T is not skipped", value)
		}
	}
}
