/** Routes for operators and probes: the overview, health, readiness, node facts, metrics and OpenAPI. */
import * as z from "zod";
import type { Permissions } from "../../../base/access/permissions.ts";
import { CANNOT_COMMIT, JangadaError } from "../../../base/errors.ts";
import type { DiskNotice } from "../../../replica/broker.ts";
import { shapes } from "../../../services/overview/base/report.ts";
import { mayName } from "../access/readable-topics.ts";
import { requestPermissionsOf } from "../context.ts";
import { countSchema, positive, type Route, route, UNLIMITED } from "./route.ts";

const DISK_HUNG = "this node's disk hangs, so it stores nothing new: check the disk, or use another node";

const diskSchema = z.object({
  state: z.enum(["ok", "low", "full", "paused"]),
  freeBytes: countSchema,
  totalBytes: countSchema,
  takesPublishes: z.boolean(),
  heldBytes: z.record(z.string(), countSchema).describe("The bytes that cannot be freed, by reason."),
  removedEarly: z.object({ node: countSchema, topic: countSchema }),
});

const nodeSchema = z
  .object({
    nodeId: z.string(),
    version: z.string(),
    mqttPort: positive.describe("The port that the node listens on for MQTT."),
    mqttsPort: positive.optional().describe("The port for MQTT over TLS, if the node has a certificate."),
    httpsPort: positive.optional().describe("The port for HTTPS and WSS, if the node has a certificate."),
    mqttAdvertise: z.string().nullable().describe("The MQTT `host:port` set with `--mqtt-advertise`."),
    durability: z.enum(["fsync", "acked", "os"]),
    sysIntervalMs: countSchema.describe(
      "The interval between updates of the `$SYS` topics. 0 if they are disabled.",
    ),
    diskFull: z.boolean().describe("Whether writes are being refused with `disk_full`."),
  })
  .meta({ id: "Node" });

const overviewSchema = shapes.overview.meta({ id: "Overview" });
// Name the schemas that occur several times in the overview, so that OpenAPI defines each only once.
overviewSchema.shape.now.register(z.globalRegistry, { id: "OverviewPoint" });
overviewSchema.shape.slow.element.register(z.globalRegistry, { id: "OverviewClient" });

/** Matches a line of metrics with the label `filter`, and captures the label's escaped value. */
const SAMPLE_OF_FILTER = /^\w+\{filter="((?:[^"\\]|\\.)*)"[^\n]*\n?/gm;

/** Removes the metrics of the retention rules whose topics are all denied to the client. */
function withoutHiddenFilters(metrics: string, permissions: Permissions): string {
  return metrics.replace(SAMPLE_OF_FILTER, (line, label: string) => {
    const filter = label.replace(/\\(.)/g, (_, escaped: string) => (escaped === "n" ? "\n" : escaped));
    return permissions.hides(filter) ? "" : line;
  });
}

export const operatorRoutes: readonly Route[] = [
  // GET /overview does not wait for a Raft leader, because operators need this summary of the cluster's
  // problems most when there is no leader.
  route({
    operationId: "overview",
    method: "GET",
    path: "/overview",
    atOnce: UNLIMITED,
    tag: "operations",
    summary:
      "Shows the cluster's problems, its busiest clients and topics, and this node's rates over the last hour",
    requires: "monitor",
    query: {
      since: z.int().min(0).optional().describe("Returns only history points whose `at` is later than this."),
    },
    response: { status: 200, description: "The overview.", body: overviewSchema },
    async handle({ query: { since = 0 }, request }, context) {
      const permissions = await requestPermissionsOf(context, request);
      return context.monitoring.overview.report(
        since,
        (name) => mayName(permissions(), name),
        permissions().isAdmin,
      );
    },
  }),

  route({
    operationId: "healthz",
    method: "GET",
    path: "/healthz",
    tag: "operations",
    summary: "Checks whether the process is alive (liveness probe)",
    requires: "nothing",
    isServedByEdges: true,
    response: {
      status: 200,
      description: "The process is alive.",
      body: z.object({ status: z.string() }).meta({ id: "Status" }),
    },
    handle: () => ({ status: "ok" }),
  }),

  route({
    operationId: "readyz",
    method: "GET",
    path: "/readyz",
    tag: "operations",
    summary: "Checks whether the node is ready to serve clients (readiness probe)",
    requires: "nothing",
    isServedByEdges: true,
    response: {
      status: 200,
      description:
        "The node is ready. `disk` is present if free space is low, or if messages were removed before their retention limit.",
      body: z
        .object({
          status: z.string(),
          disk: diskSchema.optional(),
          damagedFiles: positive.optional().describe("The number of damaged files awaiting repair, if any."),
        })
        .meta({ id: "Readiness" }),
    },
    errors: ["not_ready"],
    async handle(_call, context) {
      // Fetch this node's disk status for the readiness response. Skip that on an edge node
      // (`isWorker === false`), which serves clients but stores no data. It would get the disk status of the
      // Raft member that it is connected to.
      const ofNode = context.member?.isWorker === false ? null : await context.monitoring.memberFacts();
      if (ofNode?.isDiskHung) throw new JangadaError("not_ready", DISK_HUNG);
      const readiness = context.broker.readiness();
      // A worker writes through its member, so it is not ready if the member cannot commit.
      if (readiness.ready && ofNode?.cannotCommit) throw new JangadaError("not_ready", CANNOT_COMMIT);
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
    summary: "Shows this node's version, MQTT address and disk state",
    requires: "admission",
    response: {
      status: 200,
      description: "Information about the responding node. It is available even without a leader.",
      body: nodeSchema,
    },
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
    summary: "Returns metrics in the Prometheus text format",
    requires: "metrics",
    response: { status: 200, description: "The node's metrics.", body: { "text/plain": z.string() } },
    async handle({ reply, request }, context) {
      const permissions = await requestPermissionsOf(context, request);
      const { text, contentType } = await context.monitoring.expose();
      reply.type(contentType);
      return withoutHiddenFilters(text, permissions());
    },
  }),

  route({
    operationId: "openapi",
    method: "GET",
    path: "/openapi.json",
    tag: "operations",
    summary: "Returns the OpenAPI document of this API",
    requires: "nothing",
    isServedByEdges: true,
    response: {
      status: 200,
      description: "The OpenAPI 3.1 document.",
      body: { "application/json": z.looseObject({}) },
    },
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
