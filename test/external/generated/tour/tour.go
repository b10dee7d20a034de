// Uses a client from oapi-codegen. Takes a node's address, a user and a password.
package main

import (
	"bytes"
	"context"
	api "example/jangada"
	"fmt"
	"net/http"
	"os"
	"reflect"
)

type object = map[string]any

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func ptr[T any](value T) *T { return &value }

func same[T any](got, want T) {
	if !reflect.DeepEqual(got, want) {
		panic(fmt.Sprintf("got %v, want %v", got, want))
	}
}

func main() {
	ctx := context.Background()
	client := must(api.NewClientWithResponses(os.Args[1], api.WithRequestEditorFn(func(_ context.Context, r *http.Request) error {
		r.SetBasicAuth(os.Args[2], os.Args[3])
		return nil
	})))
	publish := func(topic string, params *api.PublishParams, celsius float64) *api.PublishResponse {
		return must(client.PublishWithResponse(ctx, topic, params, object{"celsius": celsius}))
	}

	// Publishing and reading.
	first := must(publish("hall/a", &api.PublishParams{JangadaUserProperty: ptr("a=b")}, 20).JSON201.AsPublished())
	must(client.PublishWithTextBodyWithResponse(ctx, "hall/a", nil, "héllo"))
	picture := []byte{0, 0xff}
	must(client.PublishWithBodyWithResponse(ctx, "hall/a", &api.PublishParams{Retain: ptr(true)}, "image/png", bytes.NewReader(picture)))
	messages := must(client.HistoryWithResponse(ctx, "hall/a", nil)).JSON200.Messages
	same([]string{messages[0].Id, *messages[0].ContentType, *messages[0].Payload}, []string{first.Id, "application/json", `{"celsius":20}`})
	same(*messages[0].UserProperties, [][]string{{"a", "b"}})
	same([]string{*messages[1].ContentType, *messages[1].Payload}, []string{"text/plain", "héllo"})
	same(*messages[2].PayloadBase64, picture)
	same(must(client.RetainedPayloadWithResponse(ctx, "hall/a", nil)).Body, picture)

	// A conditional write.
	version := must(client.RetainedWithResponse(ctx, "hall/a", nil)).JSON200.Id
	conditional := &api.PublishParams{Retain: ptr(true), IfMatch: &version}
	won := must(publish("hall/a", conditional, 21).JSON201.AsPublished())
	lost := publish("hall/a", conditional, 22).ApplicationproblemJSON412
	same([]string{string(lost.Code), *lost.Version}, []string{"precondition_failed", won.Id})

	// A request to a device, and its reply.
	reply := must(client.RequestWithResponse(ctx, "devices/7/echo", &api.RequestParams{Timeout: ptr(90.0)}, object{"celsius": 5}))
	same(string(reply.Body), `{"got":{"celsius":5}}`)

	// Jobs. Updating one consumer setting must leave the others unchanged.
	must(client.PutConsumerWithResponse(ctx, "work", nil, api.ConsumerSettings{Filters: &[]string{"jobs/#"}, MaxAttempts: ptr(9)}))
	same(must(client.ChangeConsumerWithResponse(ctx, "work", api.ConsumerChange{Paused: ptr(false)})).JSON200.MaxAttempts, 9)
	publish("jobs/a", nil, 1)
	// This value does not fit into a float32.
	publish("jobs/a", nil, 16777217.5)
	jobs := must(client.PullWithResponse(ctx, "work", &api.PullParams{Max: ptr(2), Wait: ptr(30.0)}, api.PullJSONRequestBody{})).JSON200.Messages
	var failure api.Acknowledgement_Retry_Item
	same(failure.FromJobFailure(api.JobFailure{Receipt: jobs[1].Receipt, Reason: ptr("too hot"), AfterSeconds: ptr(3600.0)}), nil)
	answers := api.Acknowledgement{Done: &[]string{jobs[0].Receipt}, Retry: &[]api.Acknowledgement_Retry_Item{failure}}
	same(must(client.AckWithResponse(ctx, "work", answers)).JSON200.Stale, []string{})
	consumer := must(client.ShowConsumerWithResponse(ctx, "work", nil)).JSON200
	same(consumer.Done, 1)
	same(consumer.LastError.Message, "too hot")

	// A series.
	points := must(client.SeriesWithResponse(ctx, "jobs/a", &api.SeriesParams{Field: ptr("celsius"), Step: ptr("1h")})).JSON200.Points
	same(points[len(points)-1].Last, 16777217.5)

	same(must(client.OverviewWithResponse(ctx, nil)).JSON200.NodeId, "1")
}
