package fn

import "unsafe"

// The platform's functions. A text is a pointer and a length; an answer of bytes is a pointer and
// a length in one number, see taken. A function that the program does not use is not in its module,
// so these may be more than the platform in use knows. That holds for functions, not for methods,
// which reflection can keep alive: calls that a platform may lack are never made by a method.

//go:wasmimport env get_caller_wallet
func getCallerWallet() uint64

//go:wasmimport env get_caller_jwt_subject
func getCallerJWTSubject() uint64

//go:wasmimport env get_caller_claim
func getCallerClaim(name unsafe.Pointer, nameLen uint32) uint64

//go:wasmimport env get_request_id
func getRequestID() uint64

//go:wasmimport env get_http_request
func getHTTPRequest() uint64

//go:wasmimport env get_env
func getEnv(name unsafe.Pointer, nameLen uint32) uint64

//go:wasmimport env get_secret
func getSecret(name unsafe.Pointer, nameLen uint32) uint64

//go:wasmimport env log_info
func logInfo(message unsafe.Pointer, messageLen uint32)

//go:wasmimport env log_error
func logError(message unsafe.Pointer, messageLen uint32)

//go:wasmimport env db_query_v2
func dbQuery(sql unsafe.Pointer, sqlLen uint32, args unsafe.Pointer, argsLen uint32) uint64

//go:wasmimport env db_execute_v2
func dbExecute(sql unsafe.Pointer, sqlLen uint32, args unsafe.Pointer, argsLen uint32) uint64

//go:wasmimport env db_transaction
func dbTransaction(ops unsafe.Pointer, opsLen uint32) uint64

//go:wasmimport env db_query_batch
func dbQueryBatch(ops unsafe.Pointer, opsLen uint32) uint64

//go:wasmimport env exec_and_publish
func execAndPublish(ops unsafe.Pointer, opsLen uint32, topic unsafe.Pointer, topicLen uint32, data unsafe.Pointer, dataLen uint32) uint64

//go:wasmimport env pubsub_publish
func pubsubPublish(topic unsafe.Pointer, topicLen uint32, data unsafe.Pointer, dataLen uint32) uint32

//go:wasmimport env pubsub_publish_batch
func pubsubPublishBatch(messages unsafe.Pointer, messagesLen uint32) uint32

//go:wasmimport env function_invoke
func functionInvoke(name unsafe.Pointer, nameLen uint32, input unsafe.Pointer, inputLen uint32) uint64

//go:wasmimport env function_invoke_async
func functionInvokeAsync(name unsafe.Pointer, nameLen uint32, input unsafe.Pointer, inputLen uint32) uint32

//go:wasmimport env cache_get
func cacheGet(key unsafe.Pointer, keyLen uint32) uint64

//go:wasmimport env cache_put
func cachePut(key unsafe.Pointer, keyLen uint32, value unsafe.Pointer, valueLen uint32, seconds int64) uint32

//go:wasmimport env cache_put_if_absent
func cachePutIfAbsent(key unsafe.Pointer, keyLen uint32, value unsafe.Pointer, valueLen uint32, seconds int64) uint32

//go:wasmimport env cache_delete
func cacheDelete(key unsafe.Pointer, keyLen uint32) uint32

//go:wasmimport env cache_incr_by
func cacheAdd(key unsafe.Pointer, keyLen uint32, by int64) int64

//go:wasmimport env cache_incr_ttl
func cacheAddFor(key unsafe.Pointer, keyLen uint32, by int64, seconds int64) int64

//go:wasmimport env storage_put
func storagePut(name unsafe.Pointer, nameLen uint32, content unsafe.Pointer, contentLen uint32) uint64

//go:wasmimport env storage_get
func storageGet(cid unsafe.Pointer, cidLen uint32, from int64, length int64) uint64

//go:wasmimport env storage_size
func storageSize(cid unsafe.Pointer, cidLen uint32) int64

//go:wasmimport env storage_url
func storageURL(cid unsafe.Pointer, cidLen uint32, kind unsafe.Pointer, kindLen uint32, seconds int64) uint64

//go:wasmimport env storage_delete
func storageDelete(cid unsafe.Pointer, cidLen uint32) uint32

//go:wasmimport env get_ws_client_id
func getWSClientID() uint64

//go:wasmimport env ws_send
func wsSend(client unsafe.Pointer, clientLen uint32, data unsafe.Pointer, dataLen uint32) uint32

//go:wasmimport env ws_send_as
func wsSendAs(client unsafe.Pointer, clientLen uint32, data unsafe.Pointer, dataLen uint32, binary uint32) uint32

//go:wasmimport env ws_broadcast
func wsBroadcast(topic unsafe.Pointer, topicLen uint32, data unsafe.Pointer, dataLen uint32) uint32

//go:wasmimport env ws_pubsub_bridge
func wsBridge(client unsafe.Pointer, clientLen uint32, topic unsafe.Pointer, topicLen uint32) uint32

//go:wasmimport env ws_pubsub_unbridge
func wsUnbridge(client unsafe.Pointer, clientLen uint32, topic unsafe.Pointer, topicLen uint32) uint32

//go:wasmimport env ephemeral_state_set
func ephemeralSet(topic unsafe.Pointer, topicLen uint32, key unsafe.Pointer, keyLen uint32, payload unsafe.Pointer, payloadLen uint32, ttl int64) uint32

//go:wasmimport env ephemeral_state_clear
func ephemeralClear(topic unsafe.Pointer, topicLen uint32, key unsafe.Pointer, keyLen uint32) uint32

//go:wasmimport env ephemeral_state_list
func ephemeralList(topic unsafe.Pointer, topicLen uint32) uint64

//go:wasmimport env http_fetch
func httpFetch(method unsafe.Pointer, methodLen uint32, url unsafe.Pointer, urlLen uint32, headers unsafe.Pointer, headersLen uint32, body unsafe.Pointer, bodyLen uint32) uint64

//go:wasmimport env set_http_response
func setHTTPResponse(status int32, headers unsafe.Pointer, headersLen uint32, body unsafe.Pointer, bodyLen uint32) uint32

//go:wasmimport env stream_http_response
func streamHTTPResponse(data unsafe.Pointer, dataLen uint32) uint32

//go:wasmimport env issue_token
func issueToken(asked unsafe.Pointer, askedLen uint32) uint64

//go:wasmimport env hash_password
func hashPassword(password unsafe.Pointer, passwordLen uint32) uint64

//go:wasmimport env check_password
func checkPassword(password unsafe.Pointer, passwordLen uint32, hash unsafe.Pointer, hashLen uint32) uint32

//go:wasmimport env push_send_v2
func pushSend(user unsafe.Pointer, userLen uint32, message unsafe.Pointer, messageLen uint32) uint64
