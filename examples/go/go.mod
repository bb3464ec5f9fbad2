module records

go 1.26
