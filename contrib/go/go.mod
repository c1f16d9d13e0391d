module veena

go 1.27
