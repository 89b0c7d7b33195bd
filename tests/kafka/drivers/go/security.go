package main

import (
	"crypto/tls"
	"crypto/x509"
	"os"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

// tests/kafka/credentials.py describes the variables.
var (
	ca        = os.Getenv("DRIVER_CA")
	identity  = os.Getenv("DRIVER_IDENTITY")
	mechanism = os.Getenv("DRIVER_MECHANISM")
	token     = os.Getenv("DRIVER_TOKEN")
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
		options = append(options, kgo.SASL(plain.Auth{User: "ignored", Pass: token}.AsMechanism()))
	case "OAUTHBEARER":
		options = append(options, kgo.SASL(oauth.Auth{Token: token}.AsMechanism()))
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
		sasl.User, sasl.Password, sasl.TokenProvider = "ignored", token, tokenProvider{}
	}
	return config
}

type tokenProvider struct{}

func (tokenProvider) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: token}, nil
}
