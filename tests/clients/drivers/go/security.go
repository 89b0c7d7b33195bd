package main

import (
	"crypto/tls"
	"crypto/x509"
	"os"

	"github.com/IBM/sarama"
	segmentio "github.com/segmentio/kafka-go"
	segmentioscram "github.com/segmentio/kafka-go/sasl/scram"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	xdgscram "github.com/xdg-go/scram"
)

// tests/clients/credentials.py describes the variables.
var (
	ca        = os.Getenv("DRIVER_CA")
	identity  = os.Getenv("DRIVER_IDENTITY")
	mechanism = os.Getenv("DRIVER_MECHANISM")
	token     = os.Getenv("DRIVER_TOKEN")
	user      = os.Getenv("DRIVER_USER")
)

func tlsConfig() *tls.Config {
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(ca)))
	if identity != "" {
		config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(identity, identity))}
	}
	return config
}

func franzSecurity() (options []kgo.Opt) {
	if ca != "" {
		options = append(options, kgo.DialTLSConfig(tlsConfig()))
	}
	switch mechanism {
	case "PLAIN":
		options = append(options, kgo.SASL(plain.Auth{User: user, Pass: token}.AsMechanism()))
	case "OAUTHBEARER":
		options = append(options, kgo.SASL(oauth.Auth{Token: token}.AsMechanism()))
	case "SCRAM-SHA-256":
		options = append(options, kgo.SASL(scram.Auth{User: user, Pass: token}.AsSha256Mechanism()))
	case "SCRAM-SHA-512":
		options = append(options, kgo.SASL(scram.Auth{User: user, Pass: token}.AsSha512Mechanism()))
	}
	return options
}

func saramaConfig() *sarama.Config {
	config := sarama.NewConfig()
	if ca != "" {
		config.Net.TLS.Enable, config.Net.TLS.Config = true, tlsConfig()
	}
	if mechanism != "" {
		sasl := &config.Net.SASL
		sasl.Enable, sasl.Mechanism = true, sarama.SASLMechanism(mechanism)
		sasl.User, sasl.Password, sasl.TokenProvider = user, token, tokenProvider{}
		sasl.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &scramClient{} }
	}
	return config
}

// Only the SCRAM mechanisms are tested with kafka-go.
func segmentioDialer() *segmentio.Dialer {
	dialer := *segmentio.DefaultDialer
	if ca != "" {
		dialer.TLS = tlsConfig()
	}
	switch mechanism {
	case "SCRAM-SHA-256":
		dialer.SASLMechanism = must(segmentioscram.Mechanism(segmentioscram.SHA256, user, token))
	case "SCRAM-SHA-512":
		dialer.SASLMechanism = must(segmentioscram.Mechanism(segmentioscram.SHA512, user, token))
	}
	return &dialer
}

// sarama leaves the SCRAM exchange to the application.
type scramClient struct{ *xdgscram.ClientConversation }

func (c *scramClient) Begin(name, password, authorizationID string) error {
	hash := xdgscram.SHA256
	if mechanism == "SCRAM-SHA-512" {
		hash = xdgscram.SHA512
	}
	c.ClientConversation = must(hash.NewClient(name, password, authorizationID)).NewConversation()
	return nil
}

type tokenProvider struct{}

func (tokenProvider) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: token}, nil
}
