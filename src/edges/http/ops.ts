/** Routes for operators and probes: health, readiness, node facts, metrics and OpenAPI. */
import type { FastifyInstance } from "fastify";
import { JangadaError } from "../../errors.js";
import { requires } from "./access/requirement.js";
import type { HttpContext } from "./context.js";
import { schemas } from "./schemas.js";

export function addOperatorRoutes(app: FastifyInstance, context: HttpContext): void {
  const { broker } = context;

  app.get("/healthz", requires("nothing", schemas.healthz), async () => ({ status: "ok" }));

  app.get("/readyz", requires("nothing", schemas.readyz), async () => {
    const readiness = broker.readiness();
    if (!readiness.ready) throw new JangadaError("not_ready", readiness.reason);
    return { status: "ready" };
  });

  app.get("/node", requires("admission", schemas.node), async () => context.node());

  app.get("/metrics", requires("monitor", schemas.metrics), async (_request, reply) => {
    const { text, contentType } = await context.expose();
    reply.type(contentType);
    return text;
  });

  app.get("/openapi.json", requires("nothing", schemas.openapi), async (_request, reply) =>
    reply.type("application/json").send(app.swagger()),
  );
}
