/**
 * Signs the SSE event ids that an app sends to browsers. The broker's own ids are guessable, so a browser
 * could otherwise forge a `Last-Event-ID` and read older messages than the app allows.
 *
 * An id begins with a cursor, which is the broker's event id. The simple form is `CURSOR.SIGNATURE`. It is valid
 * for one HTTP route and exactly one set of filters.
 *
 * With the option `user` or a filter's own `since`, an id is `CURSOR.TOKEN`, and the cursor is not signed.
 * The token states which filters the stream had and the lower bound of each, so one token serves many events.
 * A forged cursor can therefore only repeat or skip what the stream was allowed to deliver. With `until`,
 * skipping could pass the final message, so the whole id is signed as well, for exactly one set of filters.
 *
 * A token is `FILTERS.WILDCARDS.DATE.BOUNDS.SIGNATURE`:
 * - `FILTERS` is a salt and the digest of the filters' hashes. The salt prevents a user from collecting
 *   hashes and choosing filters that cancel out in the digest.
 * - `WILDCARDS` is the number of filters with a wildcard, which shows whether a removed filter had one.
 * - `DATE` is the latest date of any filter, which shows whether the app has moved a date since.
 * - `BOUNDS` is normally one event id. While filters catch up from different starts, it is a list of
 *   `KIND~ID~HASHES`. The kind says whether the filters have a date. The largest group of each kind omits its
 *   hashes.
 * - `SIGNATURE` covers the route and the user. Without a user, it covers the set of filters instead.
 */
import { createHmac, randomBytes } from "node:crypto";
import { isSameSecret } from "../../base/runtime/same-secret.ts";
import { isWildcard } from "../../base/topic-names/topic-name.ts";
import { type ChosenFilter, latestDateMsOf } from "./options.ts";
import { digestOf, membershipTest } from "./set-digest.ts";
import type { StreamOptions } from "./types.ts";

/** The length of a signature in base64url characters, which is 96 bits. */
const SIGNATURE_LENGTH = 16;
const SALT_LENGTH = 8;
/** The maximum length of `BOUNDS`. Longer bounds are omitted, and resuming then reports a gap. */
const BOUNDS_LENGTH_MAX = 400;
const CURSOR = /^(earliest|\d{1,16}-\d{1,5}-[a-z\d]{4})((?:~retained)?(?:~open)?)$/;

/**
 * Caches ids of the simple form by cursor, so that the clients of one route and set of filters share each
 * signature. Two streams have the same key if they have the same `ended` id.
 */
const recentIds = new Map<string, { readonly ended: string; readonly id: string }>();
const RECENT_IDS_MAX = 8_192;

export interface BoundedFilter extends ChosenFilter {
  /** The event id after which the filter starts, or `earliest`. The filter's date can only delay that. */
  readonly after: string;
}

/** The contents of a valid signed id. */
export interface VerifiedId {
  /** The broker's event id or `earliest`, which the client may have altered. */
  readonly cursor: string;
  readonly suffixes: string;
  /** The lower bound of each current filter that the earlier stream also had. */
  readonly bounds: ReadonlyMap<string, string>;
  /** The lower bounds of all filters of the earlier stream. */
  readonly allBounds: readonly string[];
  /** Which filters of the earlier stream are gone: none, only topic names, or also some with wildcards. */
  readonly removed: "none" | "names" | "wildcards";
  /** The latest date of any filter of the earlier stream, or 0. */
  readonly latestDateMs: number;
}

/** What an id is valid for, apart from its filters. */
export interface IdScope extends Pick<StreamOptions, "user" | "until"> {
  readonly route: string | undefined;
}

export class SignedIds {
  readonly hasUser: boolean;
  /** The id of a finished stream's last event. A browser that reconnects with it is told to stop. */
  readonly ended: string;
  readonly #key: Buffer;
  readonly #needsTokens: boolean;
  /** The key of ids that have no token. */
  readonly #keyOfFilters: Buffer;
  readonly #filters: readonly ChosenFilter[];
  /** The key that signs whole ids, if the stream has `until`. */
  readonly #cursorKey: Buffer | undefined;
  /** The `FILTERS` part of all common tokens. */
  #commonDigest: string | undefined;

  constructor(secret: string, { route, user, until }: IdScope, filters: readonly ChosenFilter[]) {
    const topics = filters.map(({ topic }) => topic).sort();
    // An app may pass `null` or "" for every visitor who is not logged in.
    this.hasUser = (user ?? "") !== "";
    this.#needsTokens = this.hasUser || filters.some(({ since }) => since !== undefined);
    const owner = this.hasUser ? { user } : { topics };
    this.#key = hmac(secret, JSON.stringify(["jangada stream token", route, owner]));
    this.#keyOfFilters = hmac(secret, JSON.stringify(["jangada event id", route, topics]));
    this.ended = signed(this.#keyOfFilters, "end");
    this.#filters = filters;
    this.#cursorKey = until ? hmac(this.#key, JSON.stringify(["cursor", topics])) : undefined;
  }

  /** Returns the id to send to the client. */
  idOf(cursor: string, token: string | null): string {
    if (token === null) return this.#simpleId(cursor);
    const id = `${cursor}.${token}`;
    return this.#cursorKey ? signed(this.#cursorKey, id) : id;
  }

  /** Returns a token that allows all filters to resume from `bound` or later, or `null` if ids need none. */
  commonToken(bound: string): string | null {
    if (!this.#needsTokens) return null;
    if (this.#commonDigest === undefined) {
      const salt = newSalt();
      const hashes = this.#filters.map(({ topic }) => this.#hash(salt, "", topic));
      this.#commonDigest = salt + encode(digestOf(hashes));
    }
    return this.#token(this.#commonDigest, [bound]);
  }

  /** Returns a token that records a separate lower bound for each filter. */
  catchUpToken(filters: readonly BoundedFilter[]): string {
    const salt = newSalt();
    const groups = new Map<string, number[]>();
    for (const filter of filters) {
      const name = `${kindOf(filter)}~${filter.after}`;
      const hashes = groups.get(name) ?? [];
      hashes.push(this.#hash(salt, kindOf(filter), filter.topic));
      groups.set(name, hashes);
    }
    const bySize = [...groups].sort(([, a], [, b]) => b.length - a.length);
    const texts = bySize.map(([name, hashes], at) => {
      const isLargest = bySize.findIndex(([other]) => other[0] === name[0]) === at;
      return `${name}~${isLargest ? "" : encode(hashes)}`;
    });
    const digest = encode(digestOf([...groups.values()].flat()));
    return this.#token(salt + digest, texts.join(".").length > BOUNDS_LENGTH_MAX ? [] : texts);
  }

  /** Returns the contents of an id, or `undefined` if it is invalid or does not fit the current filters. */
  verify(id: string): VerifiedId | undefined {
    const [head = ""] = id.split(".", 1);
    const [, cursor, suffixes = ""] = CURSOR.exec(head) ?? [];
    if (cursor === undefined) return undefined;
    if (isSigned(this.#keyOfFilters, id)) {
      const bounds = new Map(this.#filters.map(({ topic }) => [topic, cursor]));
      return {
        cursor,
        suffixes,
        bounds,
        allBounds: [cursor],
        removed: "none",
        latestDateMs: 0,
      };
    }
    if (this.#cursorKey && !isSigned(this.#cursorKey, id)) return undefined;
    const token = (this.#cursorKey ? withoutSignature(id) : id).slice(head.length + 1);
    if (!isSigned(this.#key, token)) return undefined;
    const [filters = "", wildcards, date = "", ...rest] = withoutSignature(token).split(".");
    const groups = rest.map(parseGroup);
    const digest = decode(filters.slice(SALT_LENGTH));
    const stayed = this.#stayedIn(filters.slice(0, SALT_LENGTH), digest, groups);
    if (stayed === undefined) return undefined;
    const { bounds, isComplete } = stayed;
    const removed = countWildcards([...bounds.keys()]) < Number(wildcards) ? "wildcards" : "names";
    return {
      cursor,
      suffixes,
      bounds,
      allBounds: groups.map(({ bound }) => bound),
      removed: isComplete ? "none" : removed,
      latestDateMs: Number.parseInt(date, 36),
    };
  }

  #simpleId(cursor: string): string {
    const recent = recentIds.get(cursor);
    if (recent?.ended === this.ended) return recent.id;
    const id = signed(this.#keyOfFilters, cursor);
    if (recentIds.size >= RECENT_IDS_MAX) recentIds.clear();
    // Take the key from `id`, because `cursor` may be a substring that keeps a whole chunk in memory.
    recentIds.set(withoutSignature(id), { ended: this.ended, id });
    return id;
  }

  #token(digest: string, bounds: readonly string[]): string {
    const wildcards = countWildcards(this.#filters.map(({ topic }) => topic));
    return signed(
      this.#key,
      [digest, wildcards, latestDateMsOf(this.#filters).toString(36), ...bounds].join("."),
    );
  }

  #stayedIn(salt: string, digest: number[], groups: readonly Group[]): StayedFilters | undefined {
    const kinds = groups[0]?.kind === "" ? [""] : ["d", "u"];
    const candidates = this.#filters.flatMap((filter) =>
      kinds.map((kind) => ({ filter, kind, hash: this.#hash(salt, kind, filter.topic) })),
    );
    const current = candidates.filter(({ filter, kind }) => kind === "" || kind === kindOf(filter));
    const wasMember = membershipTest(
      digest,
      current.map(({ hash }) => hash),
    );
    if (wasMember === undefined) return undefined;
    const bounds = new Map<string, string>();
    const members = candidates.filter(({ hash }) => wasMember(hash));
    for (const { filter, kind, hash } of members) {
      // A dated filter's bound can lie before its date, so it is unsafe once the app has removed that date.
      if (kind === "d" && kindOf(filter) === "u") return undefined;
      const group = groups.find((it) => it.hashes.includes(hash)) ?? groups.find((it) => it.kind === kind);
      if (group !== undefined) bounds.set(filter.topic, group.bound);
    }
    const digestOfMembers = digestOf(members.map(({ hash }) => hash));
    return { bounds, isComplete: digest.every((number) => digestOfMembers.includes(number)) };
  }

  /** Hashes a filter. During a catch-up the hash includes the kind, which selects the filter's bound. */
  #hash(salt: string, kind: string, topic: string): number {
    return hmac(this.#key, `${salt} ${kind} ${topic}`).readInt32BE() || 1;
  }
}

interface StayedFilters extends Pick<VerifiedId, "bounds"> {
  /** Whether every filter of the earlier stream has stayed. */
  readonly isComplete: boolean;
}

interface Group {
  /** The result of `kindOf` for the group's filters, or "" if the group has all filters. */
  readonly kind: string;
  readonly bound: string;
  readonly hashes: readonly number[];
}

function parseGroup(text: string): Group {
  const [kind = "", bound, hashes = ""] = text.split("~");
  return bound === undefined
    ? { kind: "", bound: text, hashes: [] }
    : { kind, bound, hashes: decode(hashes) };
}

/** Returns "d" for a dated filter, and "u" for an undated one. */
function kindOf({ sinceMs }: ChosenFilter): string {
  return sinceMs === undefined ? "u" : "d";
}

function countWildcards(topics: readonly string[]): number {
  return topics.filter(isWildcard).length;
}

function newSalt(): string {
  return randomBytes(SALT_LENGTH).toString("base64url").slice(0, SALT_LENGTH);
}

function hmac(key: string | Buffer, text: string): Buffer {
  return createHmac("sha256", key).update(text).digest();
}

function signed(key: Buffer, text: string): string {
  const signature = createHmac("sha256", key).update(text).digest("base64url").slice(0, SIGNATURE_LENGTH);
  // Unlike concatenation, `join` copies its parts into one flat string, which is cheaper to reuse.
  return [text, signature].join(".");
}

function withoutSignature(text: string): string {
  return text.slice(0, -SIGNATURE_LENGTH - 1);
}

function isSigned(key: Buffer, text: string): boolean {
  return isSameSecret(Buffer.from(text), Buffer.from(signed(key, withoutSignature(text))));
}

function encode(numbers: readonly number[]): string {
  const bytes = Buffer.alloc(4 * numbers.length);
  for (const [at, number] of numbers.entries()) bytes.writeInt32BE(number, 4 * at);
  return bytes.toString("base64url");
}

function decode(text: string): number[] {
  const bytes = Buffer.from(text, "base64url");
  return Array.from({ length: bytes.length / 4 }, (_, at) => bytes.readInt32BE(4 * at));
}
