// The driver for Flotilla's HTTP API. Each request sends, pulls or settles one job.

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// httpDriver spreads its clients over the nodes, as a load balancer would.
type httpDriver struct {
	addresses []string
	clients   int
}

// httpClient has one connection.
type httpClient struct {
	http.Client
	address string
}

type object = map[string]any

func (d *httpDriver) client() *httpClient {
	d.clients++
	return &httpClient{http.Client{Transport: &http.Transport{}, Timeout: stallTimeout}, d.addresses[d.clients%len(d.addresses)]}
}

func (c *httpClient) post(path string, body object, result any) error {
	encoded, err := json.Marshal(body)
	if err != nil {
		return err
	}
	response, err := c.Post("http://"+c.address+"/v1/"+path, "application/json", bytes.NewReader(encoded))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	} else if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %s", path, response.Status, text)
	}
	return json.Unmarshal(text, result)
}

func (d *httpDriver) Producer(bool) (Producer, error) { return d.client(), nil }

// Send leaves the choice of the partition to the node.
func (c *httpClient) Send(_ int, value []byte, done func(error)) {
	body := object{"records": []object{{"value": value, "value_encoding": "base64"}}}
	go func() { done(c.post("topics/"+*topic+"/records", body, &struct{}{})) }()
}

func (d *httpDriver) Consume(context.Context, []int64, Handler) error {
	return errors.New("records are only verified by workers")
}

func (d *httpDriver) Work(delivered, done func([]byte)) error {
	client := d.client()
	go func() {
		for {
			die(client.runJob(delivered, done))
		}
	}()
	return nil
}

func (c *httpClient) runJob(delivered, done func([]byte)) error {
	path := "queues/workers-of-" + *topic
	// Random values are not UTF-8, so they arrive in base64.
	var pulled struct {
		Deliveries []struct {
			ID    string `json:"delivery_id"`
			Value []byte
		}
	}
	if err := c.post(path+"/pull", object{"topic": *topic, "limit": 1, "wait": "20s"}, &pulled); err != nil {
		return err
	}
	for _, job := range pulled.Deliveries {
		delivered(job.Value)
		var settled struct{ Failed int }
		if err := c.post(path+"/settle", object{"settlements": []object{{"delivery_id": job.ID, "outcome": "ack"}}}, &settled); err != nil {
			return err
		} else if settled.Failed > 0 {
			return errors.New("an acknowledgement has failed")
		}
		done(job.Value)
	}
	return nil
}
