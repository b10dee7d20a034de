/** A specification of a client session's behaviour: run against any broker, by the conformance run and by the tests alike. */
import type { Clients, Version } from "./clients.js";

export interface Specification {
  readonly name: string;
  /** Throws when an assertion fails. */
  readonly run: (clients: Clients) => Promise<void>;
}

export const VERSION_NAMES: Readonly<Record<Version, string>> = { 4: "3.1.1", 5: "5.0" };
