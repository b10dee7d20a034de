/** /access: grants, limits and issuers one by one, and all rules at once. */
import { setImmediate as nextTurn } from "node:timers/promises";
import type { FastifyInstance } from "fastify";
import type { AccessChange, AccessGrant, Right } from "../../../access/model.js";
import { JangadaError } from "../../../errors.js";
import { limits } from "../../../limits.js";
import { changesOfMosquitto } from "../../../security/mosquitto-files.js";
import type { HttpContext } from "../context.js";
import { bodyOf } from "../json-body.js";
import { Query } from "../query.js";
import { documentBody, grantBody, importBody, issuerBody, limitsBody } from "./bodies.js";
import { assertValid, commit, wordsOf } from "./changes.js";
import {
  changesTo,
  documentOf,
  grantRows,
  issuerChanges,
  issuerRows,
  limitsRows,
  sortedBy,
  withLimits,
} from "./document.js";
import { requires } from "./requirement.js";
import { schemas } from "./schemas.js";
import { explain } from "./why.js";

const GRANTS_NAMED_MAX = 20;

function rightOf(text: string): Right {
  if (text === "read" || text === "write") return text;
  throw new JangadaError("invalid_request", "a right is either read or write");
}

function grantNotFound(to: string, held: readonly AccessGrant[]): JangadaError {
  const named = held.slice(0, GRANTS_NAMED_MAX).map(({ right, filter }) => `${right} ${filter}`);
  if (held.length > named.length) named.push(`and ${held.length - named.length} more`);
  const detail = `${JSON.stringify(to)} has no such grant, and a grant is revoked as it was given; it has: ${named.join(", ") || "none"}`;
  return new JangadaError("grant_not_found", detail);
}

function addGrantRoutes(app: FastifyInstance, context: HttpContext): void {
  const { broker } = context;

  app.get("/access/grants", requires("admin", schemas.listGrants), async (request) => {
    const to = new Query(request.url).one("to");
    return { grants: grantRows(to === undefined ? broker.access.grants() : broker.access.grantsTo(to)) };
  });

  app.post("/access/grants", requires("admin", schemas.grant), async (request, reply) => {
    const { to, rights, filter } = bodyOf(request, grantBody);
    const grants = [...new Set(rights)].map((right) => ({ to, right, filter }));
    await commit(
      context,
      request.raw,
      grants.map((grant) => ({ ...grant, op: "grant" })),
    );
    reply.code(201);
    return { grants };
  });

  app.delete("/access/grants", requires("admin", schemas.revoke), async (request, reply) => {
    const query = new Query(request.url);
    const [to, filter] = [query.required("to"), query.required("filter")];
    const rights = query.required("rights").split(",").map(rightOf);
    const held = grantRows(broker.access.grantsTo(to));
    const grants = held.filter((grant) => grant.filter === filter && rights.includes(grant.right));
    if (grants.length === 0) throw grantNotFound(to, held);
    await commit(
      context,
      request.raw,
      grants.map((grant) => ({ ...grant, op: "revoke" })),
    );
    reply.code(204);
  });

  app.get("/access/why", requires("admin", schemas.why), async (request) => {
    const query = new Query(request.url);
    return explain(context, {
      user: query.one("user") ?? "",
      right: rightOf(query.required("right")),
      topic: query.required("topic"),
      clientId: query.one("clientId") ?? "",
      groups: query.all("groups").flatMap((list) => list.split(",").filter((group) => group !== "")),
    });
  });
}

function addLimitRoutes(app: FastifyInstance, context: HttpContext): void {
  const { broker, gate } = context;

  app.get("/access/limits", requires("admin", schemas.listLimits), async () => ({
    limits: limitsRows(broker.access),
  }));

  app.patch("/access/limits", requires("admin", schemas.changeLimits), async (request) => {
    const to = new Query(request.url).required("to");
    const changed = withLimits(broker.access.limitsTo(to), bodyOf(request, limitsBody));
    await commit(context, request.raw, [{ op: "set-limits", to, limits: changed }]);
    return { to, ...changed };
  });

  app.get("/access/usage", requires("admin", schemas.usage), async () => ({
    users: sortedBy(gate.usage.all(), ({ user }) => user).map(
      ({ user, connections, subscriptions, slowed, refused, limits }) => ({
        user,
        connections,
        subscriptions,
        slowed,
        refused,
        limits,
      }),
    ),
  }));
}

function addIssuerRoutes(app: FastifyInstance, context: HttpContext): void {
  const { broker } = context;

  app.get("/access/issuers", requires("admin", schemas.listIssuers), async () => ({
    issuers: issuerRows(broker.access),
  }));

  app.put("/access/issuers", requires("admin", schemas.setIssuer), async (request) => {
    const name = new Query(request.url).required("name");
    return commit(context, request.raw, issuerChanges(broker.access, name, bodyOf(request, issuerBody)));
  });

  app.delete("/access/issuers", requires("admin", schemas.removeIssuer), async (request, reply) => {
    const name = new Query(request.url).required("name");
    if (broker.access.issuer(name) === undefined) throw new JangadaError("issuer_not_found");
    await commit(context, request.raw, [{ op: "remove-issuer", name }]);
    reply.code(204);
  });
}

function addDocumentRoutes(app: FastifyInstance, context: HttpContext): void {
  const { broker } = context;
  const config = { requires: "admin", bodyBytesMax: limits.accessDocumentBytesMax } as const;

  app.get("/access", requires("admin", schemas.exportAccess), async () => documentOf(broker.access));

  app.put("/access", { schema: schemas.applyAccess, config }, async (request) => {
    const isDryRun = new Query(request.url).flag("dryRun");
    const document = bodyOf(request, documentBody);
    await nextTurn();
    const changes = changesTo(broker.access, document);
    if (isDryRun) assertValid(changes);
    return {
      changes: changes.map(wordsOf),
      ...(await commit(context, request.raw, isDryRun ? [] : changes)),
    };
  });

  app.post("/access/import", { schema: schemas.importAccess, config }, async (request) => {
    const [[grant], [issuer]] = [broker.access.grants(), broker.access.issuers()];
    const changes = changesOfMosquitto(bodyOf(request, importBody), (grant ?? issuer) !== undefined);
    const count = (wanted: AccessChange["op"]): number => changes.filter(({ op }) => op === wanted).length;
    return {
      users: count("set-user"),
      grants: count("grant"),
      ...(await commit(context, request.raw, changes)),
    };
  });
}

export function addRuleRoutes(app: FastifyInstance, context: HttpContext): void {
  addDocumentRoutes(app, context);
  addGrantRoutes(app, context);
  addLimitRoutes(app, context);
  addIssuerRoutes(app, context);
}
