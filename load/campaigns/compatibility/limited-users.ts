/** Sets up a member and an edge for the compatibility programs, with users that may publish ten messages a second. */

import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Jangada } from "../../../clients/js/src/index.ts";
import { type Account, Administrator } from "../../lib/accounts.ts";
import { type Address, edgeFlags } from "../../lib/server.ts";
import { waitUntil } from "../../lib/support.ts";
import { stored, texts } from "./counting.ts";
import type { Stage } from "./stage.ts";
import type { Count } from "./verdict.ts";

/** A user with a rate limit and a topic of its own. */
export class LimitedUser {
  /** The MQTT address of the member or the edge. */
  readonly address: Address;
  readonly account: Account;
  readonly topic: string;
  readonly admin: Jangada;

  constructor(address: Address, account: Account, admin: Jangada) {
    this.address = address;
    this.account = account;
    this.topic = `${account.name}/readings`;
    this.admin = admin;
  }

  get clientId(): string {
    return this.account.name;
  }

  get login(): { username: string; password: string } {
    return { username: this.account.name, password: this.account.password };
  }

  /** Waits until the topic has `expected` messages or the time is over, and returns their number. */
  async stored(expected: number, timeoutMs: number): Promise<number> {
    await waitUntil(async () => (await stored(this.admin, this.topic)) >= expected, timeoutMs, 250);
    return stored(this.admin, this.topic);
  }

  async payloads(): Promise<string[]> {
    return (await stored(this.admin, this.topic)) === 0 ? [] : texts(this.admin.history(this.topic));
  }
}

/**
 * Runs `count` for each named variant, on a member and through an edge. All runs are concurrent, because they
 * mostly wait for the rate limit. Each has its own user, so that they do not share a limit.
 */
export async function onMemberAndEdge<Variant>(
  stage: Stage,
  variants: Readonly<Record<string, Variant>>,
  count: (user: LimitedUser, variant: Variant) => Promise<Count[]>,
): Promise<Count[]> {
  const secretFile = join(stage.directory, "cluster.secret");
  writeFileSync(secretFile, randomBytes(32).toString("hex"), { mode: 0o600 });
  const flags = ["--cluster-secret-file", secretFile];
  const member = await stage.node({ flags });
  const root = await Administrator.first(member.http);
  const admin = stage.client(member.http, { user: root.account.name, password: root.account.password });
  await root.grant("@devices", ["read", "write"], "%u/#");
  await admin.limits.set("@devices", { publishesPerSecond: 10 });
  const runs: { label: string; variant: Variant; account: Account; isEdge: boolean }[] = [];
  for (const [name, variant] of Object.entries(variants)) {
    for (const isEdge of [false, true]) {
      const account = await root.addUser(`device-${runs.length}`, ["@devices"]);
      runs.push({ label: `${name}, ${isEdge ? "edge" : "member"}`, variant, account, isEdge });
    }
  }
  // The edge starts last, so that it knows all users once it is ready.
  const edge = await stage.node({ dataDir: null, flags: [...edgeFlags([member.http]), ...flags] });
  const counts = runs.map(async ({ label, variant, account, isEdge }) => {
    const user = new LimitedUser((isEdge ? edge : member).mqtt, account, admin);
    return (await count(user, variant)).map((each) => ({ ...each, name: `${label}: ${each.name}` }));
  });
  return (await Promise.all(counts)).flat();
}
