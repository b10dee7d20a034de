/** Keeps refused logins and missing rights for the search of clients. HTTP has no client ids, so they go by user and address. */
import type { ClientEvents } from "../../../services/overview/clients/events.js";
import type { Problem } from "../problem.js";
import type { RequestHead } from "../request/request-head.js";
import type { Guard } from "./guard.js";

/** `login_required` is not among them: browsers and many clients first ask without a login. */
const DENIALS: ReadonlySet<string> = new Set(["login_failed", "not_authorized", "quota_exceeded"]);

/** A node that is still starting has no guard, and denies nothing. */
export interface DenialContext {
  readonly clientEvents?: ClientEvents;
  readonly guard?: Pick<Guard, "knownLogin">;
}

export function noteDenial(
  { clientEvents, guard }: DenialContext,
  request: RequestHead,
  { code, body }: Problem,
): void {
  if (!DENIALS.has(code)) return;
  const user = guard?.knownLogin(request)?.user ?? "";
  // The detail of a missing right names the topic, which not every monitor may see.
  const detail: string = code === "not_authorized" ? "" : JSON.parse(body).detail;
  clientEvents?.noteNameless(
    { edge: "http", user, address: request.socket.remoteAddress ?? "?" },
    { kind: "request_refused", code, detail },
  );
}
