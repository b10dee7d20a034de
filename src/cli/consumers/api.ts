/** Requests to routes that an older node does not have. */
import { JangadaError } from "../../../clients/js/src/errors.js";
import { ClientFailure } from "../base/failure.js";
import type { RequestParts } from "../remote/http.js";

export function withJson(method: string, body: object): RequestParts {
  return { method, headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
}

/** Gives a missing route its remedy, and turns a failure of the client library into one of a command. */
export function explained(failure: unknown, base: URL, feature: string): unknown {
  if (!(failure instanceof JangadaError)) return failure;
  if (failure.code === "not_found") {
    const advice = `the node at ${base.origin} has no ${feature}: upgrade it, or check --url`;
    return new ClientFailure(failure.code, advice);
  }
  return failure instanceof ClientFailure ? failure : new ClientFailure(failure.code, failure.message);
}
