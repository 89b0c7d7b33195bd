// The driver of the AWS SDK for Go. tests/sqs/test_sdks.py describes its input and output.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"reflect"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/middleware"
)

type object = map[string]any

func main() {
	settings, err := config.LoadDefaultConfig(context.Background())
	check(err)
	var attempts int
	count := middleware.FinalizeMiddlewareFunc("count", func(
		ctx context.Context, input middleware.FinalizeInput, next middleware.FinalizeHandler,
	) (middleware.FinalizeOutput, middleware.Metadata, error) {
		attempts++
		return next.HandleFinalize(ctx, input)
	})
	client := sqs.NewFromConfig(settings, sqs.WithAPIOptions(func(stack *middleware.Stack) error {
		return stack.Finalize.Add(count, middleware.After)
	}))
	for requests := json.NewDecoder(os.Stdin); ; {
		var request struct {
			Action string
			Input  json.RawMessage
		}
		if err = requests.Decode(&request); err == io.EOF {
			return
		}
		check(err)
		attempts = 0
		output, err := call(client, request.Action, request.Input)
		response := object{"output": output}
		if failure := smithy.APIError(nil); errors.As(err, &failure) {
			response = object{"error": reflect.TypeOf(failure).Elem().Name(), "code": failure.ErrorCode(), "attempts": attempts}
		} else {
			check(err)
		}
		check(json.NewEncoder(os.Stdout).Encode(response))
	}
}

func call(client *sqs.Client, action string, fields json.RawMessage) (any, error) {
	method := reflect.ValueOf(client).MethodByName(action)
	input := reflect.New(method.Type().In(1).Elem())
	check(json.Unmarshal(fields, input.Interface()))
	results := method.Call([]reflect.Value{reflect.ValueOf(context.Background()), input})
	err, _ := results[1].Interface().(error)
	return results[0].Interface(), err
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
