package main

import (
	"testing"

	"github.com/anishathalye/porcupine"
)

const one, two = `{"a":1}`, `{"b":2}`

// An empty version is a write without an answer.
func set(topic, payload, version string, conditions ...condition) operation {
	op := operation{Outcome: "unknown", Conditions: conditions, Writes: []write{{Topic: topic, Payload: payload}}}
	if version != "" {
		op.Outcome, op.Versions = "ok", []string{version}
	}
	return op
}

func patch(topic, payload, version string) operation {
	op := set(topic, payload, version)
	op.Writes[0].IsPatch = true
	return op
}

func get(topic, payload, version string) operation {
	return operation{Outcome: "ok", Seen: []sighting{{topic, version, payload}}}
}

func refused(c condition, current string) operation {
	return operation{Outcome: "conflict", Conditions: []condition{c}, Seen: []sighting{{Topic: c.Topic, Version: current}}}
}

func TestOperationsOneAfterAnother(t *testing.T) {
	first, isFirst, isAbsent := set("x", one, "v1"), condition{Topic: "x", Version: "v1"}, condition{Topic: "x", Absent: true}
	lost := set("x", two, "")
	both := operation{Outcome: "unknown", Writes: []write{{Topic: "x", Payload: one}, {Topic: "y", Payload: two}}}
	for isLegal, histories := range map[bool]map[string][]operation{
		true: {
			"one of two writers wins":           {first, set("x", two, "v2", isFirst), refused(isFirst, "v2")},
			"a cleared value is absent":         {first, set("x", "", "v2"), get("x", "", ""), set("x", one, "v3", isAbsent)},
			"a patch adds and removes":          {first, patch("x", `{"a":null,"b":2}`, "v2"), get("x", two, "v2")},
			"an unanswered write never applies": {first, lost, set("x", two, "", isAbsent), get("x", one, "v1")},
			"an unanswered write applies late":  {lost, first, refused(isFirst, "v2"), get("x", two, "v2")},
			"a whole transaction":               {both, get("x", one, "v1"), get("y", two, "v2")},
		},
		false: {
			"a stale read":                              {first, set("x", two, "v2"), get("x", one, "v1")},
			"a lost write":                              {first, get("x", "", "")},
			"two writers win":                           {first, set("x", two, "v2", isFirst), set("x", two, "v3", isFirst)},
			"a refusal without cause":                   {first, refused(isFirst, "v1")},
			"a refusal with a stale version":            {first, set("x", two, "v2"), lost, refused(isAbsent, "v1")},
			"a patch drops a field":                     {first, patch("x", two, "v2"), get("x", two, "v2")},
			"an unanswered write applies twice":         {lost, get("x", two, "v0"), first, get("x", two, "v2")},
			"an unanswered write applies early":         {get("x", two, "v1"), lost},
			"an unanswered write has two versions":      {lost, get("x", two, "v1"), get("x", two, "v2")},
			"an unanswered write ignores its condition": {first, set("x", two, "", isAbsent), get("x", two, "v2")},
			"half a transaction":                        {both, get("x", one, "v1"), get("y", "", "")},
		},
	} {
		for name, history := range histories {
			for at := range history {
				history[at].CallNs, history[at].ReturnNs = int64(2*at), int64(2*at+1)
			}
			if porcupine.CheckOperations(prepare(history)) != isLegal {
				t.Errorf("%s: linearizable should be %v", name, isLegal)
			}
		}
	}
}
