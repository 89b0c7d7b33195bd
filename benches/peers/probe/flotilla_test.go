package main

import (
	"context"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestOnlyARetryAcceptsAChangeThatIsAlreadyApplied(t *testing.T) {
	for _, test := range []struct {
		responses []codes.Code
		want      codes.Code
	}{
		{[]codes.Code{codes.OK}, codes.OK},
		{[]codes.Code{codes.DeadlineExceeded, codes.AlreadyExists}, codes.OK},
		{[]codes.Code{codes.AlreadyExists, codes.AlreadyExists}, codes.AlreadyExists},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		// The connection is lazy and never used.
		driver, left := flotillaDrv{[]string{"127.0.0.1:1"}}, test.responses
		err := driver.change(ctx, codes.AlreadyExists, func(context.Context, *grpc.ClientConn) error {
			code := left[0]
			if left = left[1:]; len(left) == 0 {
				cancel()
			}
			return status.Error(code, "response")
		})
		cancel()
		if status.Code(err) != test.want {
			t.Errorf("responses %v: got %v, want %v", test.responses, err, test.want)
		}
	}
}
