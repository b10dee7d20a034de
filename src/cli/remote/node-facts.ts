/** Queries for node and cluster status that several commands share. */

import { hasCode } from "../../../clients/js/src/base/errors.ts";
import { rowsIn } from "../../../clients/js/src/requests/managing.ts";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { type MetricsSample, parseMetrics } from "../../../clients/metrics-sample.ts";
import { textOf } from "../../base/runtime/http-request.ts";
import { ClientFailure } from "../base/failure.ts";
import { call, consistencyOf } from "./api.ts";
import { open, withRetryAfter } from "./http.ts";

/** Returns the response of `GET /node`, or an empty object if the user lacks permission. */
export function nodeFacts(base: URL): Promise<Partial<Wire.Node>> {
  return call<Wire.Node>(base, "GET node").catch((failure: unknown) => {
    if (hasCode(failure, "login_required", "not_authorized")) return {};
    throw failure;
  });
}

/** Returns whether the node accepts all clients without authentication. */
export async function isOpen(base: URL): Promise<boolean> {
  return (await call<Wire.Identity>(base, "GET login", { open: "boolean" })).open;
}

/**
 * Returns the cluster status. With `local`, returns the node's own view, which is available without a leader.
 */
export async function clusterOf(base: URL, local: boolean, responseMsMax?: number): Promise<Wire.Cluster> {
  const query = consistencyOf({ local });
  const cluster = await call<Wire.Cluster>(base, "GET cluster", {}, { query, responseMsMax });
  if (typeof cluster.nodeId !== "string")
    throw new ClientFailure("bad_answer", `the server at ${base.origin} is not a Jangada node`);
  return { ...cluster, members: rowsIn<Wire.Member>(cluster, "members", { id: "string" }) };
}

export async function metricsOf(base: URL): Promise<MetricsSample> {
  const { body } = await withRetryAfter(() => open(base, { method: "GET", path: "metrics" }));
  return parseMetrics(await textOf(body), Date.now());
}

/**
 * Returns the node's report of corrupt files. With `startsCheck`, the node also starts verifying all its
 * files.
 */
export function damageOf(base: URL, startsCheck = false): Promise<Wire.DamageReport> {
  const route = startsCheck ? "POST damage/check" : "GET damage";
  return call(base, route, { nodeId: "string", files: "array", checking: "boolean" });
}
