module limp

go 1.27

require veena v0.0.0

replace veena => ../../contrib/go
