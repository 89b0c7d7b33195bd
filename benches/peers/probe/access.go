package main

import (
	"context"
	"flag"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"google.golang.org/grpc"
)

var (
	token     = flag.String("token", "", "Flotilla token, which the kafka driver sends with SASL PLAIN")
	principal = flag.String("principal", "probe", "principal of two thirds of the ACLs (acls)")
	aclCount  = flag.Int("acls", 1, "number of ACLs to create (acls)")
)

type bearer map[string]string

func (b bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return b, nil
}

func (bearer) RequireTransportSecurity() bool { return false }

func grpcCredentials() grpc.DialOption {
	if *token == "" {
		return grpc.EmptyDialOption{}
	}
	return grpc.WithPerRPCCredentials(bearer{"authorization": "Bearer " + *token})
}

func newKafkaClient(options ...kgo.Opt) (*kgo.Client, error) {
	if *token != "" {
		options = append(options, kgo.SASL(plain.Auth{User: "token", Pass: *token}.AsMechanism()))
	}
	return kgo.NewClient(options...)
}

// createACLs sends one CreateAcls request. Its last ACL allows the principal everything on topics with the prefix -topic.
// The others match none of those topics, and sort before them.
func createACLs(addresses []string) time.Duration {
	request := kmsg.NewPtrCreateACLsRequest()
	for i := range *aclCount {
		acl := kmsg.CreateACLsRequestCreation{
			ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: fmt.Sprintf("a-%d.", i),
			ResourcePatternType: kmsg.ACLResourcePatternTypePrefixed, Principal: "User:" + *principal, Host: "*",
			Operation: kmsg.ACLOperationAll, PermissionType: kmsg.ACLPermissionTypeAllow}
		switch {
		case i == *aclCount-1:
			acl.ResourceName = *topic
		case i%3 == 0:
			acl.ResourcePatternType = kmsg.ACLResourcePatternTypeLiteral
		case i%3 == 1:
			acl.Principal = fmt.Sprintf("User:other-%d", i)
		}
		request.Creations = append(request.Creations, acl)
	}
	client, err := newKafkaClient(kgo.SeedBrokers(addresses...), kgo.RequestTimeoutOverhead(4*time.Minute))
	die(err)
	defer client.Close()
	started := time.Now()
	// A build that commits each ACL separately can time out before the last one.
	for len(request.Creations) > 0 {
		response, err := request.RequestWith(context.Background(), client)
		die(err)
		sent := request.Creations
		request.Creations = nil
		for i, result := range response.Results {
			if err := kerr.ErrorForCode(result.ErrorCode); i > 0 && kerr.IsRetriable(err) {
				request.Creations = append(request.Creations, sent[i])
			} else {
				die(err)
			}
		}
	}
	return time.Since(started)
}
