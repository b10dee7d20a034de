/** Manages deny rules, which take permissions away whatever the grants allow. */

import { shaped } from "../base/shape.ts";
import { awaitRemoval, type Cancellable, json, rowsIn, type Send, signalOf } from "../requests/managing.ts";
import type * as Wire from "../wire.ts";
import type { Right } from "./access.ts";

export interface DenyRule extends Wire.DenyRule {}

export interface AddedDenyRules extends Wire.AddedDenyRules {}

const PATH = "access/deny";

export class DenyRules {
  readonly #send: Send;

  constructor(send: Send) {
    this.#send = send;
  }

  /**
   * Denies a user or `@group` the permissions in `rights` on a topic filter. The rule overrides every grant,
   * but does not apply to administrators.
   */
  async add(
    to: string,
    rights: Right | readonly Right[],
    filter: string,
    options: Cancellable = {},
  ): Promise<AddedDenyRules> {
    const signal = signalOf("denyRules.add", options);
    const body = json({ to, rights: [rights].flat(), filter });
    const response = await this.#send({ method: "POST", path: PATH, ...body, signal });
    return shaped<AddedDenyRules>(response, { deny: "object" });
  }

  /** Removes a deny rule. The filter must be exactly the rule's. Throws `deny_rule_not_found`. */
  async delete(
    to: string,
    rights: Right | readonly Right[],
    filter: string,
    options: Cancellable = {},
  ): Promise<void> {
    const signal = signalOf("denyRules.delete", options, "removes");
    const query = { to, rights: [rights].flat().join(), filter };
    return awaitRemoval(this.#send({ method: "DELETE", path: PATH, query, signal }), "deny_rule_not_found");
  }

  /** Returns all deny rules, or only those of one user or `@group`. */
  async list(to?: string, { signal }: Cancellable = {}): Promise<DenyRule[]> {
    const response = await this.#send({ method: "GET", path: PATH, query: { to }, signal });
    return rowsIn<DenyRule>(response, "deny", { to: "string", filter: "string" });
  }
}
