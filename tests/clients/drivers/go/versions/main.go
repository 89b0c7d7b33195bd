// Sends every advertised version of every API to each node, with a codec that is independent of the server's.
// The arguments are BOOTSTRAP TOPIC. Prints the API, the version and the non-zero error codes of each response.
package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"net"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const correlationID = 7

func main() {
	brokers, topic := strings.Split(os.Args[1], ","), os.Args[2]
	// The values of request fields, by name. Other fields keep their defaults.
	values := map[string]any{
		"Topic": topic, "Group": topic, "CoordinatorKey": topic, "CoordinatorKeys": []string{topic},
		"Acks": int16(-1), "Records": batch(), "ClientSoftwareName": "kmsg", "ClientSoftwareVersion": "1",
		"Partitions": []int32{0}, "Groups": []string{topic}, "SubscribedTopicNames": []string{topic},
	}
	values["TopicID"] = call(brokers[0], kmsg.Metadata, 12, values).(*kmsg.MetadataResponse).Topics[0].TopicID
	apis := call(brokers[0], kmsg.ApiVersions, 0, values).(*kmsg.ApiVersionsResponse).ApiKeys
	// The other APIs need the topic.
	if i := slices.IndexFunc(apis, deletesTopics); i >= 0 {
		apis[i], apis[len(apis)-1] = apis[len(apis)-1], apis[i]
	}
	for _, api := range apis {
		key := kmsg.Key(api.ApiKey)
		if key == kmsg.Produce {
			api.MinVersion = 3 // Kafka also advertises and rejects the lower versions.
		}
		for version := api.MinVersion; version <= api.MaxVersion; version++ {
			fields := values
			if slices.Contains(transactionAPIs, key) {
				fields = beginTransaction(brokers, fmt.Sprint(topic, key.Name(), version), values)
			}
			for _, broker := range brokers {
				response := reflect.ValueOf(call(broker, key, version, fields)).Elem()
				fmt.Println(append([]any{key.Name(), version}, errorCodes(response)...)...)
			}
		}
	}
}

func deletesTopics(api kmsg.ApiVersionsResponseApiKey) bool {
	return kmsg.Key(api.ApiKey) == kmsg.DeleteTopics
}

// call exits unless the response has exactly the fields of its version.
func call(broker string, key kmsg.Key, version int16, values map[string]any) kmsg.Response {
	log.SetPrefix(fmt.Sprintf("%s %d: ", key.Name(), version))
	request := key.Request()
	fill(reflect.ValueOf(request).Elem(), values)
	if metadata, ok := request.(*kmsg.MetadataRequest); ok && version < 12 {
		metadata.Topics[0].TopicID = [16]byte{} // Versions 10 and 11 have the field, but do not allow it.
	}
	if join, ok := request.(*kmsg.ConsumerGroupHeartbeatRequest); ok {
		join.MemberID, join.RebalanceTimeoutMillis, join.Topics = fmt.Sprint("member-", version), 60_000, join.Topics[:0]
	}
	request.SetVersion(version)
	frame := exchange(broker, kmsg.NewRequestFormatter().AppendRequest(nil, request, correlationID))
	header := binary.BigEndian.AppendUint32(nil, correlationID)
	if request.IsFlexible() && key != kmsg.ApiVersions {
		header = append(header, 0)
	}
	response := request.ResponseKind()
	check(response.ReadFrom(frame[len(header):]))
	if encoded := response.AppendTo(header); !bytes.Equal(encoded, frame) {
		log.Fatalf("received %x, but kmsg encodes it as %x", frame, encoded)
	}
	return response
}

func exchange(broker string, request []byte) []byte {
	connection, err := net.Dial("tcp", broker)
	check(err)
	defer connection.Close()
	check(connection.SetDeadline(time.Now().Add(time.Minute)))
	_, err = connection.Write(request)
	check(err)
	var size uint32
	check(binary.Read(connection, binary.BigEndian, &size))
	frame := make([]byte, size)
	_, err = io.ReadFull(connection, frame)
	check(err)
	return frame
}

// fill gives each array of structures one element, and each structure an unknown tagged field.
func fill(message reflect.Value, values map[string]any) {
	message.Addr().Interface().(interface{ Default() }).Default()
	for i := range message.NumField() {
		field := message.Field(i)
		value := reflect.ValueOf(values[message.Type().Field(i).Name])
		switch {
		case field.Type() == reflect.TypeFor[kmsg.Tags]():
			field.Addr().Interface().(*kmsg.Tags).Set(99, []byte("unknown"))
		case value.IsValid() && field.Type() == value.Type():
			field.Set(value)
		case value.IsValid() && field.Type() == reflect.PointerTo(value.Type()):
			field.Set(reflect.New(value.Type()))
			field.Elem().Set(value)
		case hasStructures(field):
			field.Set(reflect.MakeSlice(field.Type(), 1, 1))
			fill(field.Index(0), values)
		}
	}
}

func errorCodes(message reflect.Value) (codes []any) {
	for i := range message.NumField() {
		if field := message.Field(i); hasStructures(field) {
			for _, element := range field.Seq2() {
				codes = append(codes, errorCodes(element)...)
			}
		} else if message.Type().Field(i).Name == "ErrorCode" && !field.IsZero() {
			codes = append(codes, field.Int())
		}
	}
	return codes
}

func hasStructures(field reflect.Value) bool {
	return field.Kind() == reflect.Slice && field.Type().Elem().Kind() == reflect.Struct
}

func batch() []byte {
	const lengthEnd, checksumEnd = 12, 21
	record := kmsg.Record{Value: []byte("value")}
	record.Length = int32(len(record.AppendTo(nil)) - 1)
	b := kmsg.RecordBatch{Magic: 2, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1, Records: record.AppendTo(nil)}
	encoded := b.AppendTo(nil)
	b.Length = int32(len(encoded) - lengthEnd)
	b.CRC = int32(crc32.Checksum(encoded[checksumEnd:], crc32.MakeTable(crc32.Castagnoli)))
	return b.AppendTo(nil)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
