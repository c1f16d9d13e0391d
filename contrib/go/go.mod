module veena

go 1.19
