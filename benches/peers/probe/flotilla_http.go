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
	return c.exchange("/v1/"+path, http.Header{"Content-Type": {"application/json"}}, body, result)
}

func (c *httpClient) exchange(path string, header http.Header, body object, result any) error {
	encoded, err := json.Marshal(body)
	if err != nil {
		return err
	}
	request, err := http.NewRequest(http.MethodPost, "http://"+c.address+path, bytes.NewReader(encoded))
	if err != nil {
		return err
	}
	request.Header = header
	response, err := c.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	} else if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %s", path, response.Status, text)
	} else if len(text) == 0 {
		return nil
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

func (d *httpDriver) Work(_ string, delivered, done func([]byte)) error {
	client := d.client()
	go func() {
		for {
			die(client.runJob(delivered, done))
		}
	}()
	return nil
}

func (c *httpClient) runJob(delivered, done func([]byte)) error {
	group := "workers-of-" + *topic
	jobs, err := c.pull(group, 1)
	if err != nil || len(jobs) == 0 {
		return err
	}
	delivered(jobs[0].value)
	if err = c.settle(group, jobs); err == nil {
		done(jobs[0].value)
	}
	return err
}

func (c *httpClient) pull(group string, limit int) ([]job, error) {
	// Random values are not UTF-8, so they arrive in base64.
	type delivery struct {
		ID    string `json:"delivery_id"`
		Value []byte
	}
	var pulled struct{ Deliveries []delivery }
	err := c.post("queues/"+group+"/pull", object{"topic": *topic, "limit": limit, "wait": "20s"}, &pulled)
	return mapped(pulled.Deliveries, func(each delivery) job { return job{each.ID, each.Value} }), err
}

func (c *httpClient) settle(group string, jobs []job) error {
	settlements := mapped(jobs, func(each job) object { return object{"delivery_id": each.handle, "outcome": "ack"} })
	var settled struct{ Failed int }
	if err := c.post("queues/"+group+"/settle", object{"settlements": settlements}, &settled); err != nil || settled.Failed == 0 {
		return err
	}
	return errors.New("an acknowledgement has failed")
}
