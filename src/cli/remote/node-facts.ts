/** What several commands read about a node and its cluster. */

import { type Figures, figuresOf } from "../../../clients/figures.js";
import { hasCode } from "../../../clients/js/src/errors.js";
import { rowsIn } from "../../../clients/js/src/managing.js";
import type * as Wire from "../../../clients/js/src/wire.js";
import { textOf } from "../../base/runtime/http-request.js";
import { ClientFailure } from "../base/failure.js";
import { call, consistencyOf } from "./api.js";
import { open, withRetryAfter } from "./http.js";

/** Gives `null` for a route that a node of an older release lacks. */
export function unlessOlder(failure: unknown): null {
  if (hasCode(failure, "not_found")) return null;
  throw failure;
}

/** Empty for an older node, and for a login that may not read them. */
export function nodeFacts(base: URL): Promise<Partial<Wire.Node>> {
  return call<Wire.Node>(base, "GET node").catch((failure: unknown) => {
    if (hasCode(failure, "not_found", "login_required", "not_authorized")) return {};
    throw failure;
  });
}

/** Whether the node serves every client without a login, as an older release does. */
export async function isOpen(base: URL): Promise<boolean> {
  return (await call<Wire.Identity>(base, "GET login").catch(unlessOlder))?.open !== false;
}

/** `local`: as this node sees it, which needs no leader. */
export async function clusterOf(base: URL, local: boolean, answerMsMax?: number): Promise<Wire.Cluster> {
  const query = consistencyOf({ local });
  const cluster = await call<Wire.Cluster>(base, "GET cluster", {}, { query, answerMsMax });
  if (typeof cluster.nodeId !== "string")
    throw new ClientFailure("bad_answer", `the server at ${base.origin} is not a Jangada node`);
  return { ...cluster, members: rowsIn<Wire.Member>(cluster, "members", { id: "string" }) };
}

export async function metricsOf(base: URL): Promise<Figures> {
  const { body } = await withRetryAfter(() => open(base, { method: "GET", path: "metrics" }));
  return figuresOf(await textOf(body), Date.now());
}

/** `startsCheck`: the node begins to read all its files. */
export function damageOf(base: URL, startsCheck = false): Promise<Wire.DamageReport> {
  const route = startsCheck ? "POST damage/check" : "GET damage";
  return call(base, route, { nodeId: "string", files: "array", checking: "boolean" });
}
