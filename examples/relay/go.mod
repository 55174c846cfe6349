module relay

go 1.22

require orama/fn v0.0.0

replace orama/fn => ../../sdk/go/fn
