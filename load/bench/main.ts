/** `npm run bench` lists and starts the benchmarks. docs/internals/benchmarks.md describes their options and the servers they compare. */
import { launch, type Program } from "../lib/launcher.ts";

function comparison(parts: string, summary: string): Program {
  return { file: "load/bench/compare.ts", args: ["--parts", parts], summary };
}

function here(name: string, summary: string): Program {
  return { file: `load/bench/${name}.ts`, summary };
}

await launch("bench", {
  node: comparison("http,mqtt-fanout,mqtt-qos1", "one node beside its peers, or beside --old BUILT_CHECKOUT"),
  house: comparison("house", "disk writes, CPU and memory for 50 devices, beside NATS and mosquitto"),
  subscribers: comparison("subscribers", "CPU, memory and network with 0 to 1,000 mosquitto_sub processes"),
  fleet: comparison("pairs,share,broadcast,streams", "up to 18,000 clients that each send little"),
  resources: comparison("writes,heap,burst", "bytes written to disk, held in memory and allocated"),
  cluster: comparison("cluster", "three nodes beside NATS JetStream, where installed"),
  failover: comparison("failover", "the pause in writes when the leader is killed, beside NATS JetStream"),
  deployed: comparison(
    "deployed",
    "three nodes with a real network's and disk's delays, beside NATS JetStream",
  ),
  conditional: comparison(
    "conditional",
    "conditional writes on three nodes, beside the key-value store of NATS",
  ),
  consumers: comparison("pulling", "workers on three nodes, beside NATS JetStream"),
  http2: comparison("http2,http2-rates", "fan-out over HTTP/2, beside HTTP/1.1 with TLS and Centrifugo"),
  qos2: comparison("mqtt-qos2", "QoS 2 across nodes, beside mosquitto"),
  series: comparison("series", "charts of five years of readings, beside InfluxDB 1"),
  demo: comparison("live-app", "one live app, built in three ways"),
  costs: here("costs/main", "the CPU time of every feature through each interface, at two sizes"),
  edges: here("edges/main", "100,000 clients on the edges of three members, while an edge is killed"),
  workers: here("edges/workers", "a node with workers beside one without, and the cost of a message"),
  path: here("message-path", "the function calls for one QoS 1 message, beside --old BUILT_CHECKOUT"),
  "catch-up": here("catch-up", "elections and a publisher's waits while a member returns 400 MiB behind"),
  "large-history": here(
    "large-history/main",
    "20 GiB of history in 256 MiB: restarts, reads and a new member",
  ),
  publishing: here("publishing", "the publish rate of the JavaScript client, beside --old BUILT_CHECKOUT"),
  watch: here("watch", "the time until a watched map is complete, and the cost of a change in it"),
  neighbours: here("neighbours/main", "the waits of a light client beside a busy one, on one node and three"),
  stalled: here("stalled/main", "2,000 subscribers, where stalled ones must not slow the others"),
});
