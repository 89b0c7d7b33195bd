// A minimal Jaeger for tests and the demo: Jaeger's in-memory store and query server behind an OTLP receiver.
//
// Like a released Jaeger 2, it accepts `jaeger [--config FILE]` and `jaeger version`.
package main

import (
	"compress/gzip"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"

	"go.opentelemetry.io/collector/config/confignet"
	"go.opentelemetry.io/collector/pdata/ptrace/ptraceotlp"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	_ "google.golang.org/grpc/encoding/gzip" // Exporters may compress their requests.

	"github.com/jaegertracing/jaeger/cmd/query/app"
	"github.com/jaegertracing/jaeger/cmd/query/app/querysvc"
	querysvcv2 "github.com/jaegertracing/jaeger/cmd/query/app/querysvc/v2/querysvc"
	"github.com/jaegertracing/jaeger/internal/jptrace/sanitizer"
	"github.com/jaegertracing/jaeger/internal/storage/metricstore/disabled"
	memoryv1 "github.com/jaegertracing/jaeger/internal/storage/v1/memory"
	"github.com/jaegertracing/jaeger/internal/storage/v2/memory"
	"github.com/jaegertracing/jaeger/internal/telemetry"
	"github.com/jaegertracing/jaeger/internal/tenancy"
	"github.com/jaegertracing/jaeger/internal/version"
)

func main() {
	path := flag.String("config", "", "configuration `file` with the layout of memory.yaml")
	flag.Parse()
	var err error
	switch {
	case flag.NArg() == 0:
		err = run(*path)
	case flag.Arg(0) == "version":
		err = json.NewEncoder(os.Stdout).Encode(version.Get())
	default:
		err = fmt.Errorf("unknown command %q", flag.Arg(0))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "jaeger:", err)
		os.Exit(1)
	}
}

// run serves until SIGINT or SIGTERM.
func run(configPath string) error {
	config, err := loadConfig(configPath)
	if err != nil {
		return err
	}
	store, err := memory.NewStore(memoryv1.Configuration{MaxTraces: config.maxTraces()})
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	// Bound before the query server starts, because callers treat a query response as readiness.
	listener, err := net.Listen("tcp", config.Receivers.OTLP.Protocols.GRPC.Endpoint)
	if err != nil {
		return err
	}
	webListener, err := net.Listen("tcp", config.Receivers.OTLP.Protocols.HTTP.Endpoint)
	if err != nil {
		return err
	}
	query, err := startQueryServer(ctx, config.Extensions.Query, store)
	if err != nil {
		return err
	}
	defer query.Close()

	traces, routes := &receiver{store: store}, http.NewServeMux()
	routes.Handle("POST /v1/traces", traces)
	go func() { fmt.Fprintln(os.Stderr, "jaeger:", http.Serve(webListener, routes)) }()

	server := grpc.NewServer()
	ptraceotlp.RegisterGRPCServer(server, traces)
	context.AfterFunc(ctx, server.Stop)
	return server.Serve(listener)
}

// startQueryServer serves the UI and the HTTP and gRPC query APIs.
func startQueryServer(ctx context.Context, config queryConfig, store *memory.Store) (*app.Server, error) {
	logger, err := zap.NewProduction()
	if err != nil {
		return nil, err
	}
	settings := telemetry.NoopSettings()
	settings.Logger = logger

	options := app.QueryOptions{BasePath: "/", UIConfig: app.UIConfig{AssetsPath: config.UI.AssetsPath}}
	options.HTTP.Endpoint = config.HTTP.Endpoint
	options.GRPC.NetAddr = confignet.AddrConfig{Endpoint: config.GRPC.Endpoint, Transport: confignet.TransportTypeTCP}
	skew := config.MaxClockSkewAdjust
	server, err := app.NewServer(
		ctx,
		querysvc.NewQueryService(store, store, querysvc.QueryServiceOptions{MaxClockSkewAdjust: skew}),
		querysvcv2.NewQueryService(store, store, querysvcv2.QueryServiceOptions{MaxClockSkewAdjust: skew}),
		&disabled.MetricsReader{},
		&options,
		tenancy.NewManager(&options.Tenancy),
		settings,
	)
	if err != nil {
		return nil, err
	}
	return server, server.Start(ctx)
}

// receiver is the OTLP trace service. It sanitizes and stores spans, as Jaeger's storage exporter does.
type receiver struct {
	ptraceotlp.UnimplementedGRPCServer
	store *memory.Store
}

func (r *receiver) Export(ctx context.Context, request ptraceotlp.ExportRequest) (ptraceotlp.ExportResponse, error) {
	return ptraceotlp.NewExportResponse(), r.store.WriteTraces(ctx, sanitizer.Sanitize(request.Traces()))
}

// ServeHTTP implements OTLP/HTTP with binary protobuf. An empty response body reports complete success.
func (r *receiver) ServeHTTP(writer http.ResponseWriter, request *http.Request) {
	const protobuf = "application/x-protobuf"
	if request.Header.Get("Content-Type") != protobuf {
		http.Error(writer, "expected "+protobuf, http.StatusUnsupportedMediaType)
		return
	}
	export, err := decodeRequest(request)
	if err == nil {
		_, err = r.Export(request.Context(), export)
	}
	if err != nil {
		http.Error(writer, err.Error(), http.StatusBadRequest)
		return
	}
	writer.Header().Set("Content-Type", protobuf)
}

func decodeRequest(request *http.Request) (export ptraceotlp.ExportRequest, err error) {
	body := request.Body
	if request.Header.Get("Content-Encoding") == "gzip" {
		if body, err = gzip.NewReader(body); err != nil {
			return export, err
		}
	}
	encoded, err := io.ReadAll(body)
	if err != nil {
		return export, err
	}
	export = ptraceotlp.NewExportRequest()
	return export, export.UnmarshalProto(encoded)
}
