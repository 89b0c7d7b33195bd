// The subset of Jaeger 2's configuration that this build implements.

package main

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"regexp"
	"time"

	"go.yaml.in/yaml/v3"
)

const defaultMaxTraces = 100_000

type config struct {
	// Ignored: this build always has one pipeline, from the receiver to the store.
	Service, Exporters any

	Extensions struct {
		Storage struct {
			Backends map[string]struct {
				Memory struct {
					MaxTraces int `yaml:"max_traces"`
				}
			}
		} `yaml:"jaeger_storage"`
		Query queryConfig `yaml:"jaeger_query"`
	}
	Receivers struct {
		OTLP struct {
			Protocols struct{ GRPC, HTTP listenerConfig }
		}
	}
}

type queryConfig struct {
	// Traces is a key of the storage extension's Backends.
	Storage struct{ Traces string }
	UI      struct {
		AssetsPath string `yaml:"assets_path"`
	}
	HTTP, GRPC         listenerConfig
	MaxClockSkewAdjust time.Duration `yaml:"max_clock_skew_adjust"`
}

type listenerConfig struct{ Endpoint string }

// Matches ${env:NAME} and ${env:NAME:-DEFAULT}.
var variablePattern = regexp.MustCompile(`\$\{env:(\w+)(?::-([^}]*))?\}`)

// loadConfig rejects keys that this build does not implement. Without a path it returns the defaults of a released
// Jaeger, on which deploy/compose relies.
func loadConfig(path string) (*config, error) {
	var c config
	host := cmp.Or(os.Getenv("JAEGER_LISTEN_HOST"), "localhost")
	c.Receivers.OTLP.Protocols.GRPC.Endpoint = net.JoinHostPort(host, "4317")
	c.Receivers.OTLP.Protocols.HTTP.Endpoint = net.JoinHostPort(host, "4318")
	c.Extensions.Query.GRPC.Endpoint = net.JoinHostPort(host, "16685")
	c.Extensions.Query.HTTP.Endpoint = net.JoinHostPort(host, "16686")
	if path == "" {
		return &c, nil
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	decoder := yaml.NewDecoder(file)
	decoder.KnownFields(true)
	if err := decoder.Decode(&c); err != nil {
		return nil, fmt.Errorf("%s is invalid, or needs a released Jaeger: %w", path, err)
	}
	// Expanded after parsing, so that a variable's value needs no YAML escaping.
	for _, value := range []*string{
		&c.Receivers.OTLP.Protocols.GRPC.Endpoint,
		&c.Receivers.OTLP.Protocols.HTTP.Endpoint,
		&c.Extensions.Query.GRPC.Endpoint,
		&c.Extensions.Query.HTTP.Endpoint,
		&c.Extensions.Query.UI.AssetsPath,
	} {
		*value = variablePattern.ReplaceAllStringFunc(*value, expandVariable)
	}
	return &c, nil
}

func expandVariable(reference string) string {
	match := variablePattern.FindStringSubmatch(reference)
	return cmp.Or(os.Getenv(match[1]), match[2])
}

func (c *config) maxTraces() int {
	backend := c.Extensions.Storage.Backends[c.Extensions.Query.Storage.Traces]
	return cmp.Or(backend.Memory.MaxTraces, defaultMaxTraces)
}
