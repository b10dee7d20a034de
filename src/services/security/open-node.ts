/** The rules about nodes without users that the HTTP and MQTT servers have in common. */
import { OPEN_IDENTITY } from "../../base/access/model.ts";
import type { Gate } from "./gate.ts";

export const NO_PROXIES =
  "this node has no users, so it serves no clients through a proxy, whose visitors would all be administrators: " +
  "run `jangada user add admin` on the node's machine, or start the node with --allow-anonymous";

export const NO_USERS =
  "clients must log in, and there is no user yet: run `jangada user add admin` on the node's machine, " +
  "or let every client in with --allow-anonymous (allowAnonymous: true in startBroker)";

/** Returns whether to refuse a client that has come through a proxy. */
export function refusesProxied(gate: Gate, allowAnonymous = false): boolean {
  return !allowAnonymous && gate.isOpen;
}

/** Returns whether an anonymous client is refused only because the node did not start open. */
export function awaitsFirstUser(gate: Gate): boolean {
  return !gate.hasLoginService && gate.admits(OPEN_IDENTITY);
}
