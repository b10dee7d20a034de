package main

import (
	"encoding/json"
	"fmt"
	"maps"

	"github.com/anishathalye/porcupine"
)

// These types mirror ../history.ts, which explains their fields. JSON's null is the empty string here.
type condition struct {
	Topic, Version string
	Absent         bool
}

type write struct {
	Topic, Payload string
	IsPatch        bool
}

type sighting struct {
	Topic, Version, Payload string
}

type operation struct {
	Client           int
	CallNs, ReturnNs int64
	Kind, Outcome    string
	Conditions       []condition
	Writes           []write
	Versions         []string
	Failed           int
	Seen             []sighting
}

// The version is empty after a write without an answer, until an operation sees it.
type value struct {
	payload, version string
}

// An absent topic has no entry. The map is nil after the end of the history.
type state map[string]value

// A client learns a version only from an answer, so a version that no operation has seen matches no condition.
func (c condition) holds(s state) bool {
	current, exists := s[c.Topic]
	if c.Version != "" {
		return current.version == c.Version
	}
	return exists != c.Absent
}

// merge is RFC 7396 for flat objects.
func merge(target, patch string) string {
	fields := map[string]any{}
	for _, text := range []string{target, patch} {
		if text != "" {
			check(json.Unmarshal([]byte(text), &fields))
		}
	}
	maps.DeleteFunc(fields, func(_ string, field any) bool { return field == nil })
	return string(must(json.Marshal(fields)))
}

func sameObject(a, b string) bool {
	var first, second map[string]json.Number
	return json.Unmarshal([]byte(a), &first) == nil && json.Unmarshal([]byte(b), &second) == nil && maps.Equal(first, second)
}

func (s state) apply(op operation) bool {
	for _, c := range op.Conditions {
		if !c.holds(s) {
			return false
		}
	}
	for at, w := range op.Writes {
		next := value{payload: w.Payload}
		if w.IsPatch {
			next.payload = merge(s[w.Topic].payload, w.Payload)
		}
		if op.Outcome == "ok" {
			next.version = op.Versions[at]
		}
		if next.payload == "" {
			delete(s, w.Topic)
		} else {
			s[w.Topic] = next
		}
	}
	return true
}

// A write without an answer takes the version that is first seen of it, unless that belongs to an acknowledged write.
func (s state) see(seen sighting, acknowledged map[string]bool) bool {
	current, exists := s[seen.Topic]
	if !exists || seen.Version == "" {
		return !exists && seen.Version == ""
	}
	if current.version == "" && !acknowledged[seen.Version] {
		current.version = seen.Version
		s[seen.Topic] = current
	}
	return current.version == seen.Version && (seen.Payload == "" || sameObject(seen.Payload, current.payload))
}

func step(before state, op operation, acknowledged map[string]bool) (bool, state) {
	if before == nil || op.Outcome == "end" {
		return true, nil
	}
	s := maps.Clone(before)
	isConflict := op.Outcome == "conflict"
	isLegal := isConflict || s.apply(op)
	for _, seen := range op.Seen {
		isLegal = isLegal && s.see(seen, acknowledged)
	}
	return isLegal && !(isConflict && op.Conditions[op.Failed].holds(s)), s
}

// prepare gives Porcupine the model and the operations of one history.
//
// A write without an answer takes effect at any time after its call, or never. It therefore stays open beyond an added last
// operation, after which it does nothing. Letting it fail at every earlier point too would allow the same histories, but double the
// search for each such write.
func prepare(history []operation) (porcupine.Model, []porcupine.Operation) {
	acknowledged := map[string]bool{}
	var end int64
	for _, op := range history {
		end = max(end, op.ReturnNs+1)
		for _, version := range op.Versions {
			acknowledged[version] = true
		}
	}
	operations := []porcupine.Operation{{Input: operation{Outcome: "end"}, Call: end, Return: end}}
	for _, op := range history {
		if op.Outcome == "unknown" {
			op.ReturnNs = end + 1
		}
		operations = append(operations, porcupine.Operation{ClientId: op.Client, Input: op, Call: op.CallNs, Return: op.ReturnNs})
	}
	return porcupine.Model{
		Init:  func() any { return state{} },
		Step:  func(s, op, _ any) (bool, any) { return step(s.(state), op.(operation), acknowledged) },
		Equal: func(a, b any) bool { return maps.Equal(a.(state), b.(state)) },
		DescribeOperation: func(input, _ any) string {
			op := input.(operation)
			return fmt.Sprintf("%s if %v: %v -> %s %v %v", op.Kind, op.Conditions, op.Writes, op.Outcome, op.Versions, op.Seen)
		},
	}, operations
}
