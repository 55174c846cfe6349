// A function as it is written for TinyGo: it has no allocator.
package main

import (
	"fmt"
	"time"
	"unsafe"
)

//go:wasmimport env db_execute_v2
func dbExecuteV2(sqlPtr, sqlLen, argsPtr, argsLen uint32) uint64

func main() {
	const sql = "CREATE TABLE event_seq (topic, next_seq)"
	packed := dbExecuteV2(uint32(uintptr(unsafe.Pointer(unsafe.StringData(sql)))), uint32(len(sql)), 0, 0)
	zone, err := time.LoadLocation("Asia/Tokyo")
	if err != nil {
		panic(err)
	}
	fmt.Println(unsafe.String((*byte)(unsafe.Add(nil, packed>>32)), uint32(packed)), time.Unix(0, 0).In(zone))
}
