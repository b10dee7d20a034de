/** Manages retention rules, which set how long the topics that match a filter keep their messages. */

import { checkOptions, type OptionChecks } from "../base/options.ts";
import { shaped } from "../base/shape.ts";
import type { Request } from "../requests/exchange.ts";
import { CANCELLABLE, type Cancellable, json } from "../requests/managing.ts";
import type * as Wire from "../wire.ts";
import type { Settable } from "./consumer-types.ts";

/** The limits of a retention rule. Omitted limits do not apply. */
export interface RetentionLimits extends Settable<Omit<Wire.RetentionLimits, "ageMs">> {}

/** A retention rule as a node reports it. A limit of `null` means unlimited. */
export interface RetentionRule extends Wire.RetentionRule {}

export interface ListedRule extends Wire.ListedRetentionRule {}

export interface RuleList extends Wire.RetentionRules {}

export interface RuleChange extends Omit<Wire.RetentionChange, "messages"> {}

export interface RetentionInForce extends Wire.RetentionInForce {}

export interface RetentionReason extends Wire.RetentionReason {}

export interface RuleChangeOptions extends Cancellable {
  /** Whether to only report the effect of changing the retention rule, without changing it. */
  readonly dryRun?: boolean | undefined;
}

const RULE_CHANGE: OptionChecks<RuleChangeOptions> = { ...CANCELLABLE, dryRun: "true or false" };

/**
 * The response timeout for listing and changing retention rules. It is long because the node scans all its
 * files to count the messages that a rule keeps or removes.
 */
const SURVEY_MS_MAX = 120_000;

export class RetentionRules {
  readonly #ask: (request: Request) => Promise<unknown>;

  constructor(ask: (request: Request) => Promise<unknown>) {
    this.#ask = ask;
  }

  /** Creates the retention rule for a filter, or replaces all limits of the existing rule. */
  async set(filter: string, limits: RetentionLimits, options: RuleChangeOptions = {}): Promise<RuleChange> {
    checkOptions("retention.set", options, RULE_CHANGE, "removes");
    return this.#change({ method: "PUT", ...json(limits) }, filter, options);
  }

  /**
   * Deletes the retention rule for a filter. Its topics fall back to the next matching rule, or to the node's
   * limits. Throws `rule_not_found`.
   */
  async delete(filter: string, options: RuleChangeOptions = {}): Promise<RuleChange> {
    checkOptions("retention.delete", options, RULE_CHANGE, "removes");
    return this.#change({ method: "DELETE" }, filter, options);
  }

  async list({ signal }: Cancellable = {}): Promise<RuleList> {
    const response = await this.#ask({
      method: "GET",
      path: "retention",
      signal,
      responseMsMax: SURVEY_MS_MAX,
    });
    return shaped<RuleList>(response, { rules: "object", defaults: "object" });
  }

  /**
   * Returns the retention limits that apply to a topic, and where they come from. The topic need not exist.
   */
  async why(topic: string, { signal }: Cancellable = {}): Promise<RetentionReason> {
    const response = await this.#ask({ method: "GET", path: "retention/why", query: { topic }, signal });
    return shaped<RetentionReason>(response, {
      topic: "string",
      age: "string",
      ageMs: "any",
      ageFrom: "string",
      bytes: "any",
      last: "any",
      rule: "any",
      nodeBytes: "number",
      refusing: "any",
      overridden: "object",
    });
  }

  async #change(
    request: Omit<Request, "path">,
    filter: string,
    { dryRun, signal }: RuleChangeOptions,
  ): Promise<RuleChange> {
    const query = { filter, dryRun };
    const response = await this.#ask({
      ...request,
      path: "retention",
      query,
      signal,
      responseMsMax: SURVEY_MS_MAX,
    });
    return shaped<RuleChange>(response, {
      dryRun: "any",
      rule: "any",
      previous: "any",
      topics: "number",
      removes: "object",
      warnings: "object",
    });
  }
}
