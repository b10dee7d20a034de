/** Retention rules, which say how long the topics of a filter keep their messages. */
import type { Request } from "./exchange.js";
import { CANCELLABLE, type Cancellable, json } from "./managing.js";
import { checkOptions, type Declared } from "./options.js";
import { shaped } from "./shape.js";
import { orUnsupported } from "./stream-options.js";

/** A limit that is left out does not apply. */
export interface RetentionLimits {
  /** A time with a unit such as `"30d"`, or `"forever"`. */
  readonly age?: string | undefined;
  /** The budget on disk of all the rule's topics together: bytes, or a size such as `"20GiB"`. */
  readonly bytes?: number | string | undefined;
  /** Messages of each topic. */
  readonly last?: number | undefined;
  /** Whether a full budget drops its oldest messages (the default) or refuses new ones. */
  readonly whenFull?: "drop" | "refuse" | undefined;
}

/** `null` stands for no limit. */
export interface RetentionRule {
  readonly filter: string;
  readonly age: string | null;
  readonly ageMs: number | null;
  readonly bytes: number | null;
  readonly last: number | null;
  readonly whenFull: "drop" | "refuse";
}

export interface ListedRule extends RetentionRule {
  readonly state: "ok" | "filling" | "cut_short" | "refusing";
  readonly topics: number;
  readonly messages: number;
  /** On the disk of the node that answered. */
  readonly usedBytes: number;
  /** The age of the oldest message. */
  readonly reachMs: number | null;
  /** How far back a full budget would reach at the rate so far. */
  readonly budgetReachMs: number | null;
}

export interface RuleList {
  readonly rules: readonly ListedRule[];
  /** The node's limits for topics without a rule. */
  readonly defaults: { readonly ageMs: number; readonly bytes: number };
}

export interface RuleChange {
  readonly dryRun: boolean;
  readonly rule: RetentionRule | null;
  readonly previous: RetentionRule | null;
  /** The present topics for which the rule holds, or held until its removal. */
  readonly topics: number;
  /** The stored messages that go because of the change. */
  readonly removes: { readonly topics: number; readonly messages: number; readonly bytes: number };
  readonly warnings: readonly string[];
}

export interface RetentionInForce {
  readonly age: string;
  readonly ageMs: number | null;
  readonly ageFrom: "topic" | "rule" | "node";
  /** The topic's own limit on its payloads. */
  readonly bytes: number | null;
  readonly last: number | null;
  /** The most specific rule that matches. */
  readonly rule: RetentionRule | null;
  /** The node's limit, against which the topic counts unless its rule has `bytes`. */
  readonly nodeBytes: number;
  readonly refusing: boolean;
}

export interface RetentionReason extends RetentionInForce {
  readonly topic: string;
  /** The other rules that match, the most specific first. */
  readonly overridden: readonly RetentionRule[];
}

export interface RuleChangeOptions extends Cancellable {
  /** Only tells what the change would do. */
  readonly dryRun?: boolean | undefined;
}

const RULE_CHANGE: Declared<RuleChangeOptions> = { ...CANCELLABLE, dryRun: "true or false" };

/** To count what a rule keeps or removes, the node looks at all its files. */
const SURVEY_MS_MAX = 120_000;

export class RetentionRules {
  readonly #ask: (request: Request) => Promise<unknown>;

  constructor(ask: (request: Request) => Promise<unknown>) {
    this.#ask = (request) => ask(request).catch(orUnsupported("retention rules"));
  }

  /** Adds the rule of a filter, or replaces it whole. */
  async set(filter: string, limits: RetentionLimits, options: RuleChangeOptions = {}): Promise<RuleChange> {
    checkOptions("retention.set", options, RULE_CHANGE, "removes");
    return this.#change({ method: "PUT", ...json(limits) }, filter, options);
  }

  /** Its topics fall to the next rule, or to the node's limits. Throws `rule_not_found`. */
  async delete(filter: string, options: RuleChangeOptions = {}): Promise<RuleChange> {
    checkOptions("retention.delete", options, RULE_CHANGE, "removes");
    return this.#change({ method: "DELETE" }, filter, options);
  }

  async list({ signal }: Cancellable = {}): Promise<RuleList> {
    const answer = await this.#ask({ method: "GET", path: "retention", signal, answerMsMax: SURVEY_MS_MAX });
    return shaped<RuleList>(answer, { rules: "object", defaults: "object" });
  }

  /** The retention that holds for a topic, which need not exist. */
  async why(topic: string, { signal }: Cancellable = {}): Promise<RetentionReason> {
    const answer = await this.#ask({ method: "GET", path: "retention/why", query: { topic }, signal });
    return shaped<RetentionReason>(answer, {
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
    const answer = await this.#ask({
      ...request,
      path: "retention",
      query,
      signal,
      answerMsMax: SURVEY_MS_MAX,
    });
    return shaped<RuleChange>(answer, {
      dryRun: "any",
      rule: "any",
      previous: "any",
      topics: "number",
      removes: "object",
      warnings: "object",
    });
  }
}
