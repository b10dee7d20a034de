/**
 * Records authentication, permission and quota failures as client events, which operators can search. HTTP
 * has no client ids, so the events are keyed by user and address.
 */
import type { ClientEvents } from "../../../services/overview/clients/events.ts";
import type { HttpProblem } from "../problem.ts";
import type { RequestHead } from "../request/request-head.ts";
import type { Guard } from "./guard.ts";

/**
 * The error codes that are recorded as denials. `login_required` is excluded, because browsers and many
 * clients send their first request without credentials.
 */
const DENIALS: ReadonlySet<string> = new Set(["login_failed", "not_authorized", "quota_exceeded"]);

/**
 * The services needed to record that a request was denied access. They are absent while the node is starting,
 * when it does not authenticate requests yet.
 */
export interface DenialContext {
  readonly clientEvents?: ClientEvents;
  readonly guard?: Pick<Guard, "knownIdentity">;
}

export function noteDenial(
  { clientEvents, guard }: DenialContext,
  request: RequestHead,
  { code, body }: HttpProblem,
): void {
  if (!DENIALS.has(code)) return;
  const user = guard?.knownIdentity(request)?.user ?? "";
  // Omit the detail of a permission error, because it names a topic that some monitoring users may not read.
  const detail: string = code === "not_authorized" ? "" : JSON.parse(body).detail;
  clientEvents?.noteNameless(
    { edge: "http", user, address: request.socket.remoteAddress ?? "?" },
    { kind: "request_refused", code, detail },
  );
}
