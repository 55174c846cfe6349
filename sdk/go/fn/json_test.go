package fn

import (
	"encoding/json"
	"math/rand"
	"reflect"
	"strings"
	"testing"
	"time"
)

// samples generates values from a fixed seed.
type samples struct{ *rand.Rand }

func seeded() samples { return samples{rand.New(rand.NewSource(1))} }

func (s samples) text() (text string) {
	parts := []string{"a", "null", `"`, `\`, `\u`, "/", "\n", "\x00", "\b", "\x7f", "<", "é", "😀", "\u2028", "\ufffd"}
	parts = append(parts, strings.Split("{}[],: ", "")...)
	for n := s.Intn(6); n > 0; n-- {
		text += parts[s.Intn(len(parts))]
	}
	return text
}

func (s samples) headers() map[string][]string {
	headers := map[string][]string{}
	for n := s.Intn(4); n > 0; n-- {
		headers[s.text()] = []string{s.text(), s.text()}[:s.Intn(3)]
	}
	return headers
}

func (s samples) integer() int64 { return int64(s.Uint64()) >> s.Intn(64) }

// unknown returns a value that a newer platform might add.
func (s samples) unknown() any {
	return []any{nil, true, s.NormFloat64() * 1e30, s.text(), []any{s.headers(), 1}}[s.Intn(5)]
}

// written encodes a value in one of the ways that JSON allows.
func (s samples) written(value any) []byte {
	if s.Intn(2) == 0 {
		data, _ := json.Marshal(value)
		return data
	}
	data, _ := json.MarshalIndent(value, "", "\t")
	return []byte(strings.NewReplacer("/", `\/`, "😀", `\ud83d\ude00`).Replace(string(data)))
}

func TestRequestsAreReadAsByEncodingJSON(t *testing.T) {
	for s, n := seeded(), 0; n < 1000; n++ {
		data := s.written(map[string]any{
			"method": s.text(), "host": s.text(), "path": s.text(), "prefix": s.text(), "query": s.text(),
			"headers": s.headers(), "client": []any{nil, s.text()}[s.Intn(2)], "new": s.unknown(),
		})
		var want IncomingRequest
		err := json.Unmarshal(data, &want)
		if got, ok := incoming(data); err != nil || !ok || !reflect.DeepEqual(got, want) {
			t.Fatalf("%s: got %+v, %v, %v", data, got, ok, err)
		}
		cut := data[:s.Intn(len(data))]
		if _, ok := incoming(cut); ok {
			t.Fatalf("accepted %s", cut)
		}
		// Damaged data must neither panic nor hang.
		data[s.Intn(len(data))] = `"\{}[],:x`[s.Intn(9)]
		incoming(data)
	}
}

func TestRepliesAreReadAsByEncodingJSON(t *testing.T) {
	type item struct {
		ID, Count int64
		Name      string
		Price     float64
	}
	for s, n := seeded(), 0; n < 1000; n++ {
		// The columns change, while the layout of the type is cached.
		rows := []map[string]any{}
		for n := s.Intn(5); n > 0; n-- {
			row := map[string]any{"id": s.integer(), "count": nil, "name": s.text(), "price": s.NormFloat64()}
			row["other"+s.text()] = s.text()
			delete(row, []string{"id", "count", "name", ""}[s.Intn(4)])
			rows = append(rows, row)
		}
		want := reply{
			RowsAffected: s.integer(), LastInsertID: s.integer(), RowsCut: s.Intn(2) == 0, Error: s.text(),
			Code: s.text(), Unknown: s.Intn(2) == 0, Seq: s.integer(), PublishError: s.text(), FailedIndex: &n,
		}
		data := s.written(map[string]any{"rows": rows, "new": s.unknown(), "results": []any{struct{}{}, map[string]any{
			"rows_affected": want.RowsAffected, "last_insert_id": want.LastInsertID, "rows_cut": want.RowsCut,
			"error": want.Error, "code": want.Code, "outcome_unknown": want.Unknown, "seq": want.Seq,
			"publish_error": want.PublishError, "failed_index": n,
		}}})
		response, err := envelope("query", data)
		if err != nil || !reflect.DeepEqual(response.Results, []reply{{}, want}) {
			t.Fatalf("%s: got %+v, %v", data, response, err)
		}
		var got, standard struct{ Rows []item }
		_ = json.Unmarshal(data, &standard)
		if err := response.into(&got.Rows); err != nil || !reflect.DeepEqual(got, standard) {
			t.Fatalf("%s: got %+v, %v", data, got, err)
		}
		if _, err := envelope("query", data[:s.Intn(len(data))]); err == nil {
			t.Fatalf("accepted a part of %s", data)
		}
	}
}

func TestValuesAreWrittenAsByEncodingJSON(t *testing.T) {
	s := seeded()
	assertSameJSON := func(data []byte, value any) {
		t.Helper()
		var got, want any
		standard, _ := json.Marshal(value)
		_ = json.Unmarshal(standard, &want)
		if err := json.Unmarshal(data, &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("got %s, %v, want %s", data, err, standard)
		}
	}
	type object = map[string]any
	for n := 0; n < 1000; n++ {
		headers := s.headers()
		headers["X-Bytes"], headers["X-None"] = []string{s.text() + "\xff\xc3" + s.text()}, nil
		list, _, _ := message(headers, nil)
		assertSameJSON(list, headers)

		sql, arg := s.text(), s.text()
		ops, _ := operations("", []Statement{SQL(sql, arg, n), SQL(arg)}, writes, nil)
		assertSameJSON([]byte(ops), object{"exact_ops": []object{
			{"kind": "exec", "sql": sql, "args": []any{arg, n}}, {"kind": "exec", "sql": arg},
		}})
		ops, _ = operations("", []Statement{SQL(sql)}, "", Freshness{}.options())
		assertSameJSON([]byte(ops), object{"exact_ops": []object{{"sql": sql}}})
	}
	ops, _ := operations("", nil, "", Freshness{"none", time.Second, true}.options())
	assertSameJSON([]byte(ops), object{"exact_ops": []any{}, "consistency": "none", "freshness": "1s", "freshness_strict": true})
}
