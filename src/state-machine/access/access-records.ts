/**
 * Saves the users, permissions and token issuers as key-value records. Added in cluster version 4. Each row
 * shows a key, and then the fields of its value in order.
 *
 *     a            revision closure key
 *     a/s/<name>   revision changes   (a user or group, with its limits, grants and deny rules)
 *     a/i/<name>   revision changes   (a token issuer)
 *     a/o/<name>   endsBefore untilMs count (cookie revision)...   (logouts, since cluster version 6)
 *     a/t/<name>   count (kind leadMs endsAtMs)...   (observations of an issuer's tokens, since cluster version 12)
 *
 * - `revision` is a version number of the access rules, and `key` is the cluster's signing key. For a
 *   group, it is that of its latest deny rule, or 0.
 * - `closure` is 0 if access control is off, 1 if it is on, and 2 if a login service is in use (since cluster
 *   version 7).
 * - `changes` are the operations, such as "add-user" and "grant", that recreate the user, group or issuer
 *   when it is loaded (see codec.ts).
 * - A logout record says which of a user's login cookies are revoked (see `UserLogouts`).
 */

import type { UserLogouts } from "../../base/access/logouts.ts";
import { type AccessChange, NO_LIMITS } from "../../base/access/model.ts";
import type { AccessRules } from "../../base/access/rules.ts";
import type { StoredObservation } from "../../base/access/token-observations.ts";
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import { corruptStateError, openRecord, RECORD_VERSION, type StateRecord } from "../records/records.ts";
import { readChanges, readObservation, writeChanges, writeObservation } from "./codec.ts";

const HEAD = "a";
const SUBJECT = "a/s/";
const ISSUER = "a/i/";
const LOGOUTS = "a/o/";
const OBSERVATIONS = "a/t/";
const OBSERVATIONS_VERSION = 12;
const CLOSURES = ["open", "closed", "service"] as const;

export class AccessRecords {
  readonly #rules: AccessRules;
  /** The keys of the changed records, which the next checkpoint must write. */
  readonly #changed = new Set<string>();

  constructor(rules: AccessRules) {
    this.#rules = rules;
  }

  touch(change: AccessChange): void {
    this.#changed.add(HEAD).add(keyOf(change));
  }

  /** Notes a new revision that changes none of the other records. */
  touchRevision(): void {
    this.#changed.add(HEAD);
  }

  touchLogouts(user: string): void {
    this.#changed.add(HEAD).add(LOGOUTS + user);
  }

  touchObservations(issuer: string): void {
    this.#changed.add(OBSERVATIONS + issuer);
  }

  writeChanges(out: RecordBatch): void {
    for (const key of this.#changed) this.#write(out, key);
    this.#changed.clear();
  }

  writeAll(out: RecordBatch): void {
    if (this.#rules.revision > 0) this.#write(out, HEAD);
    for (const name of this.#rules.subjects()) this.#write(out, SUBJECT + name);
    for (const { name } of this.#rules.issuers()) this.#write(out, ISSUER + name);
    for (const user of this.#rules.logouts.users()) this.#write(out, LOGOUTS + user);
    for (const issuer of this.#rules.revocations.observations.issuers())
      this.#write(out, OBSERVATIONS + issuer);
  }

  /** Loads an access record; returns false for any other record. */
  take({ key, value }: StateRecord): boolean {
    if (key.startsWith(LOGOUTS)) {
      this.#rules.logouts.set(key.slice(LOGOUTS.length), readLogouts(openRecord(value)));
      return true;
    }
    if (key.startsWith(OBSERVATIONS)) {
      const observations = readObservations(openRecord(value, OBSERVATIONS_VERSION));
      this.#rules.revocations.observations.set(key.slice(OBSERVATIONS.length), observations);
      return true;
    }
    if (key !== HEAD && !key.startsWith(SUBJECT) && !key.startsWith(ISSUER)) return false;
    const rules = this.#rules;
    const reader = openRecord(value);
    const revision = reader.varint();
    if (key === HEAD) {
      rules.revision = revision;
      const closure = reader.oneOf(CLOSURES);
      if (closure !== "open") rules.isClosed = true;
      rules.usesLoginService = closure === "service";
      rules.key = reader.text();
    } else for (const change of readChanges(reader)) this.#load(key, change, revision);
    reader.end();
    return true;
  }

  #load(key: string, change: AccessChange, revision: number): void {
    if (keyOf(change) !== key) throw corruptStateError("an access rule stands under another name");
    if (change.op === "add-user") this.#rules.loadUser(change, revision);
    else this.#rules.change(change, revision);
  }

  #write(out: RecordBatch, key: string): void {
    if (key.startsWith(LOGOUTS)) {
      writeLogouts(out, key, this.#rules.logouts.of(key.slice(LOGOUTS.length)));
      return;
    }
    if (key.startsWith(OBSERVATIONS)) {
      writeObservations(out, key, this.#rules.revocations.observations.of(key.slice(OBSERVATIONS.length)));
      return;
    }
    const { writer } = out;
    const part = key === HEAD ? null : this.#partAt(key);
    if (part?.changes.length === 0) {
      out.remove(key);
      return;
    }
    writer.byte(RECORD_VERSION);
    writer.varint((part ?? this.#rules).revision);
    if (part === null) {
      const { isClosed, usesLoginService } = this.#rules;
      writer.byte(CLOSURES.indexOf(usesLoginService ? "service" : isClosed ? "closed" : "open"));
      writer.text(this.#rules.key);
    } else writeChanges(writer, part.changes);
    out.put(key);
  }

  #partAt(key: string): { readonly revision: number; readonly changes: readonly AccessChange[] } {
    const name = key.slice(SUBJECT.length);
    if (key.startsWith(ISSUER)) {
      const issuer = this.#rules.issuer(name);
      return {
        revision: issuer?.revision ?? 0,
        changes: issuer === undefined ? [] : [{ op: "set-issuer", ...issuer }],
      };
    }
    const user = this.#rules.user(name);
    const limits = this.#rules.limitsTo(name);
    const changes = this.#rules.grantsTo(name).map((grant): AccessChange => ({ op: "grant", ...grant }));
    for (const rule of this.#rules.denialsTo(name)) changes.push({ op: "deny", ...rule });
    if (user !== undefined) changes.push({ op: "add-user", ...user });
    if (limits !== NO_LIMITS) changes.push({ op: "set-limits", to: name, limits });
    return { revision: user?.revision ?? this.#rules.denialRevisionOf(name), changes };
  }
}

function writeLogouts(out: RecordBatch, key: string, logouts: UserLogouts | undefined): void {
  if (logouts === undefined) {
    out.remove(key);
    return;
  }
  const { writer } = out;
  writer.byte(RECORD_VERSION);
  writer.varint(logouts.endsBefore);
  writer.varint(logouts.untilMs);
  writer.varint(logouts.recent.length);
  for (const { cookie, revision } of logouts.recent) {
    writer.text(cookie);
    writer.varint(revision);
  }
  out.put(key);
}

function readLogouts(reader: ByteReader): UserLogouts {
  const endsBefore = reader.varint();
  const untilMs = reader.varint();
  const recent = reader.list(() => ({ cookie: reader.text(), revision: reader.varint() }));
  reader.end();
  return { recent, endsBefore, untilMs };
}

function writeObservations(out: RecordBatch, key: string, observations: readonly StoredObservation[]): void {
  if (observations.length === 0) {
    out.remove(key);
    return;
  }
  const { writer } = out;
  writer.byte(OBSERVATIONS_VERSION);
  writer.varint(observations.length);
  for (const observation of observations) {
    writeObservation(writer, observation);
    writer.varint(observation.endsAtMs);
  }
  out.put(key);
}

function readObservations(reader: ByteReader): StoredObservation[] {
  const observations = reader.list(() => ({ ...readObservation(reader), endsAtMs: reader.varint() }));
  reader.end();
  return observations;
}

function keyOf(change: AccessChange): string {
  if (change.op === "set-key" || change.op === "use-login-service") return HEAD;
  const prefix = change.op === "set-issuer" || change.op === "remove-issuer" ? ISSUER : SUBJECT;
  return prefix + ("to" in change ? change.to : change.name);
}
