/** Routes for operators and probes: the overview, health, readiness, node facts, metrics and OpenAPI. */
import * as z from "zod";
import { JangadaError } from "../../../base/errors.js";
import type { DiskNotice } from "../../../replica/broker.js";
import { shapes } from "../../../services/overview/report.js";
import { mayName } from "../access/readable-topics.js";
import { rightsOf } from "../context.js";
import { count, positive, type Route, route, UNLIMITED } from "./route.js";

const diskSchema = z.object({
  state: z.enum(["ok", "low", "full", "paused"]),
  freeBytes: count,
  totalBytes: count,
  takesPublishes: z.boolean(),
  heldBytes: z.record(z.string(), count).describe("By the reason they stay."),
  removedEarly: z.object({ node: count, topic: count }),
});

const nodeSchema = z
  .object({
    nodeId: z.string(),
    version: z.string(),
    mqttPort: positive.describe("The port that the node listens on for MQTT."),
    mqttsPort: positive.optional().describe("With a certificate: the port of MQTT over TLS."),
    httpsPort: positive.optional().describe("With a certificate: the port of HTTPS and WSS."),
    mqttAdvertise: z.string().nullable().describe("The `host:port` of `--mqtt-advertise`."),
    durability: z.enum(["fsync", "os"]),
    sysIntervalMs: count.describe("0: the node has no `$SYS` topics."),
    diskFull: z.boolean().describe("Writes are refused with `disk_full`."),
  })
  .meta({ id: "Node" });

const overviewSchema = shapes.overview.meta({ id: "Overview" });
// Name the schemas that occur several times in the overview, so that OpenAPI defines each only once.
overviewSchema.shape.now.register(z.globalRegistry, { id: "OverviewPoint" });
overviewSchema.shape.slow.element.register(z.globalRegistry, { id: "OverviewClient" });

export const operatorRoutes: readonly Route[] = [
  // The overview works without a leader, because operators need it most when there is none.
  route({
    operationId: "overview",
    method: "GET",
    path: "/overview",
    atOnce: UNLIMITED,
    tag: "operations",
    summary: "The cluster's problems, its busiest clients and topics, and an hour of this node's rates",
    requires: "monitor",
    query: { since: z.int().min(0).optional().describe("Only history after this `at`.") },
    answer: { status: 200, description: "The overview.", body: overviewSchema },
    async handle({ query: { since = 0 }, request }, context) {
      const rights = await rightsOf(context, request);
      return context.monitoring.overview.report(since, (name) => mayName(rights(), name), rights().isAdmin);
    },
  }),

  route({
    operationId: "healthz",
    method: "GET",
    path: "/healthz",
    tag: "operations",
    summary: "Alive",
    requires: "nothing",
    isAnsweredByEdges: true,
    answer: {
      status: 200,
      description: "The process answers.",
      body: z.object({ status: z.string() }).meta({ id: "Status" }),
    },
    handle: () => ({ status: "ok" }),
  }),

  route({
    operationId: "readyz",
    method: "GET",
    path: "/readyz",
    tag: "operations",
    summary: "Serving",
    requires: "nothing",
    isAnsweredByEdges: true,
    answer: {
      status: 200,
      description: "The node serves. `disk` is present when room is short, or a topic lost messages early.",
      body: z
        .object({
          status: z.string(),
          disk: diskSchema.optional(),
          damagedFiles: positive.optional().describe("Present while files wait for their repair."),
        })
        .meta({ id: "Readiness" }),
    },
    errors: ["not_ready"],
    async handle(_call, context) {
      // A worker process reports its node's disk state, but an edge does not report its member's.
      const ofNode = context.member?.isWorker === false ? null : await context.monitoring.memberFacts();
      const readiness = context.broker.readiness();
      const disk = ofNode?.disk ?? null;
      const damagedFiles = ofNode?.damagedFiles ?? 0;
      if (readiness.ready)
        return { status: "ready", ...(disk && { disk }), ...(damagedFiles > 0 && { damagedFiles }) };
      throw new JangadaError("not_ready", readiness.reason + (disk === null ? "" : inWords(disk)));
    },
  }),

  route({
    operationId: "node",
    method: "GET",
    path: "/node",
    atOnce: UNLIMITED,
    tag: "operations",
    summary: "This node's version, MQTT address and disk state",
    requires: "admission",
    answer: { status: 200, description: "The node that answers; it needs no leader.", body: nodeSchema },
    async handle(_call, context) {
      const ofMember = await context.monitoring.memberFacts();
      return { ...context.monitoring.facts(), ...(ofMember && { durability: ofMember.durability }) };
    },
  }),

  route({
    operationId: "metrics",
    method: "GET",
    path: "/metrics",
    atOnce: UNLIMITED,
    tag: "operations",
    summary: "Metrics in the Prometheus text format",
    requires: "monitor",
    answer: { status: 200, description: "Metrics.", body: { "text/plain": z.string() } },
    async handle({ reply }, context) {
      const { text, contentType } = await context.monitoring.expose();
      reply.type(contentType);
      return text;
    },
  }),

  route({
    operationId: "openapi",
    method: "GET",
    path: "/openapi.json",
    tag: "operations",
    summary: "This document",
    requires: "nothing",
    isAnsweredByEdges: true,
    answer: { status: 200, description: "OpenAPI 3.1.", body: { "application/json": z.looseObject({}) } },
    handle({ reply }, context) {
      reply.type("application/json");
      return context.openApi();
    },
  }),
];

function inWords({ freeBytes, totalBytes, heldBytes, removedEarly }: DiskNotice): string {
  const held = Object.entries(heldBytes).map(([reason, bytes]) => `${reason} ${bytes}`);
  const early = removedEarly.node + removedEarly.topic;
  return ` (${freeBytes} of ${totalBytes} bytes free; bytes held: ${held.join(", ")}; ${early} messages removed early)`;
}
