module go_verify

go 1.27.0
