module function.local/call-push-handler

go 1.24

require orama/fn v0.0.0

replace orama/fn => ../../sdk/go/fn
