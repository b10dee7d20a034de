/** The part of the class `Jangada` that manages the cluster. */

import { Access, Grants, Issuers, Limits } from "./administration/access.ts";
import { Alarms } from "./administration/alarms.ts";
import { Consumers } from "./administration/consumers.ts";
import { DelayedMessages } from "./administration/delayed-messages.ts";
import { DenyRules } from "./administration/deny-rules.ts";
import { Imports } from "./administration/imports.ts";
import { RetentionRules } from "./administration/retention.ts";
import { Revocations } from "./administration/revocations.ts";
import { Schemas } from "./administration/schemas.ts";
import { Shares } from "./administration/shares.ts";
import { Topics } from "./administration/topics.ts";
import { type Trace, type TraceOptions, trace } from "./administration/trace.ts";
import { Users } from "./administration/users.ts";
import type { ClientParts } from "./client-parts.ts";
import type { Calls } from "./requests/calls.ts";

export class ClientManagement {
  /** Lists, creates, updates and deletes topics. */
  readonly topics: Topics;
  /** Imports old readings into the time series of topics. */
  readonly imports: Imports;
  /** Sets, lists, deletes and explains retention rules. */
  readonly retention: RetentionRules;
  /** Manages the JSON Schemas with which the cluster validates payloads. */
  readonly schemas: Schemas;
  /** Manages alarm rules. The alarms themselves are published as messages under `$alarms/`. */
  readonly alarms: Alarms;
  /** Manages consumers, including webhooks and bridges, and their failed jobs. */
  readonly consumers: Consumers;
  /** Lists and cancels pending delayed messages and schedules. */
  readonly delayed: DelayedMessages;
  /** Manages users, with their passwords and groups. */
  readonly users: Users;
  /** Manages the permissions of users and groups to read and write topics. */
  readonly grants: Grants;
  /** Manages deny rules, which override grants. */
  readonly denyRules: DenyRules;
  /** Manages per-user limits on connections, subscriptions and publish rates. */
  readonly limits: Limits;
  /** Manages the issuers whose tokens (JWTs) the cluster trusts. */
  readonly issuers: Issuers;
  /** Manages MQTT shared subscriptions: their order, backlog and failed jobs. */
  readonly shares: Shares;
  /** Revokes tokens (JWTs) before they expire. */
  readonly revocations: Revocations;
  /** Exports and applies all users, grants, deny rules, limits and issuers as one document. */
  readonly access: Access;
  readonly #calls: Calls;

  /** @internal */
  constructor({ calls, lifetime, credentials }: ClientParts) {
    this.#calls = calls;
    const send = calls.manage;
    this.topics = new Topics(send);
    this.imports = new Imports(send);
    this.retention = new RetentionRules(send);
    this.schemas = new Schemas(send);
    this.alarms = new Alarms(send);
    this.consumers = new Consumers(send);
    this.delayed = new DelayedMessages(send);
    this.users = new Users(send, lifetime, credentials);
    this.grants = new Grants(send);
    this.denyRules = new DenyRules(send);
    this.limits = new Limits(send);
    this.issuers = new Issuers(send);
    this.revocations = new Revocations(send);
    this.shares = new Shares(send);
    this.access = new Access(send);
  }

  /**
   * Returns what became of a topic's newest message, or of the one with the event id `id`, at its receivers. This
   * needs permission to read the topic and `$SYS/#`. With `client`, `$clients/ID` can replace `$SYS/#`.
   */
  trace(topic: string, options: TraceOptions = {}): Promise<Trace> {
    return trace(this.#calls.manage, topic, options);
  }
}
