module speedtools

go 1.26.0
