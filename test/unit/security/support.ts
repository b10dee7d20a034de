/** An authenticator with access rules and a clock that the test controls. */
import { onTestFinished } from "vitest";
import type { AccessChange, Identity } from "../../../src/base/access/model.ts";
import { AccessRules } from "../../../src/base/access/rules.ts";
import { JangadaError } from "../../../src/base/errors.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { createAuthenticator } from "../../../src/services/security/authenticator.ts";
import { newLocalSecret } from "../../../src/services/security/local-secret.ts";
import { ManualClock } from "../../support/manual-clock.ts";

export const PASSWORD = "pässword 1";
/** The hashes of `PASSWORD` that mosquitto_passwd 1.6.15, 2.0.11 and 2.1.2 wrote. */
export const HASHES = {
  "1.6":
    "$6$JqQbtBHdmRbOWgJi$YmEiAbeTUbPBaSptMQvKXXk9KsehteRelKZi2quPCAgt3QReVaiOPpJr6IYv5P7R52Z/30bajyoUFb1hOWF3Gw==",
  "2.0":
    "$7$101$SgVbaq0NHXp3cxzz$cwnhfxQ2I7ld0HKDeclgYdqmOiVtgaJt2yVhkzkZlCaxbSyISUhCrZRajqyV3L3YJDQD3D+A+vgS/9aeaZwfug==",
  "2.1":
    "$7$1000$C7IQBKfk6zgiY5nRYasnEA4Tjd286tcoFCig3Qvnk+OS57aDdXVquCj2xR7uMvzuHJAzBJsX96QN5wkO5vRvsg==$314c/ZuN7FA9JYSrbd9KAiywM8odFkTlGFIK6wv05hWLk5A9sY5ZXqjF0EdG0Ua2iTTBuhuBbA1MHGO1TVXwCg==",
  "2.1 sha512":
    "$6$A6sP3czvJeWlt0Xg9GApSyAgROupEgWeeE58hJMDdKkMJEf4KgI164QiVPCiqRKYbrpnFs/2rIRA70uc9LxAnQ==$ceZzqGaaNn4mP2NL2HCUXm9mf0zXG6XKhFcQmsQUqpN2SU1FWHZT3Qv2jyYUz3bkzSO4VKoLDKe2+fMaMXYQHA==",
  "2.1 argon2id":
    "$argon2id$v=19$m=47104,t=1,p=1$jg0uqvdlpKHXPbYt4iziVUfGbyN59UdQx9lE/pdwTu4zsN1HNS8h2OcuRV63eCSkQZY8PybhGCC/kG/YvhYv6Q$qCmdHzjTRLjMpX2G225+xSuQ5GB3AkKlo6rPo1FzyClRDVryUCZdLD1cVkowGonPXXR8CAjAYKyKLbm+XAViqw",
};

/**
 * Passwords with the hashes that release 1.3.0 computed, in another implementation of Argon2. The last three have
 * unusual parameters, as imported hashes may.
 */
export const STORED_HASHES: readonly (readonly [string | Buffer, string])[] = [
  [
    "correct horse",
    "$argon2id$v=19$m=19456,t=2,p=1$Krsr+qDz0yhVZktbIplCIQ$gObvZ1Mkq139NBH4gzuZ9sv+uRWj+XqXHeHhv/btUN0",
  ],
  [
    "pão de açúcar 密码 🔑",
    "$argon2id$v=19$m=19456,t=2,p=1$tIRJfMRaLYurqdv4YT869g$GpsH8dfFSEv3utLBEUvTBrs0ibAoi2rP9vwAtqxdoO0",
  ],
  [" ", "$argon2id$v=19$m=19456,t=2,p=1$wdckIk9GDKHnJedhRYyACg$G7jDLi5PCmb2xrjSs1Z7KDcGQK5NndxIc9yAN3wqWBc"],
  ["\0", "$argon2id$v=19$m=19456,t=2,p=1$rsATs8DmBwteVvDE7cRtjQ$tzvHml67lIlJNvUacYdXayjjPXkK8Jq+hCkv/Hp1Oe4"],
  [
    "a\0b",
    "$argon2id$v=19$m=19456,t=2,p=1$9S29GILJzGDvJ+OXhr7sPQ$E5lFe727b4gkYyaGrIb2iiusf0ND5nEyclXzE0vxxls",
  ],
  [
    Buffer.of(255, 254, 128),
    "$argon2id$v=19$m=19456,t=2,p=1$EpVo15J3z8O1Xr8TtGoYNQ$FHqg5pBonpLvNuUglC6W18DBtz9NGSMEUp64u/VQppA",
  ],
  [
    "x".repeat(4_096),
    "$argon2id$v=19$m=19456,t=2,p=1$rQxjH9tuMBuxOqpi7bGFlw$n4Yo6Iy7XFsmCOHBC3FdJTxP1aDwvPP5/3g8LBHjW4c",
  ],
  ["imported", "$argon2id$v=19$m=8,t=1,p=1$BwcHBwcHBwc$yrPGOpfFIUlZM/xWGbRFiw"],
  [
    "imported",
    "$argon2id$v=19$m=37,t=3,p=4$BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBw$wFHB7G+o6qNu6TMImOssQ50m57enAYRzLG95ObI7RBijfoOnrI3O6k/XM2FzlPnUM6OQk4JxQSuiW1T1vNCwSg",
  ],
  [
    "imported",
    "$argon2id$v=19$m=2048,t=1,p=256$BwcHBwcHBwcHBwcHBwcHBw$2DsHDx2Q4mCD1ygtWyoe6zjhtaUtyv8qV7lpMYrTA0w",
  ],
];

export class Stage {
  readonly rules = new AccessRules();
  readonly clock = new ManualClock();
  readonly localSecret = newLocalSecret();
  readonly warnings: object[] = [];
  readonly totals = new Map<string, () => Iterable<readonly [string, number]>>();
  readonly authenticator = createAuthenticator({
    metrics: { totals: (name, _help, _label, read) => void this.totals.set(name, read) },
    rules: () => this.rules,
    clock: this.clock,
    localSecret: this.localSecret,
    logger: { ...silentLogger, warn: (facts) => this.warnings.push(facts) },
  });

  constructor(...changes: AccessChange[]) {
    this.rules.advance(changes);
    onTestFinished(() => this.authenticator.close());
  }

  password(user: string, password: string, address = "192.0.2.1"): Identity | Promise<Identity> {
    return this.authenticator.verify({ kind: "password", user, password: Buffer.from(password) }, address);
  }

  bearer(token: string): Identity | Promise<Identity> {
    return this.authenticator.verify({ kind: "bearer", token }, "192.0.2.1");
  }
}

export function user(name: string, password: string): AccessChange {
  return { op: "set-user", name, password };
}

/** Returns the user name, or the code and message of the rejection. */
export async function outcome(attempt: () => Identity | Promise<Identity>): Promise<string> {
  try {
    return (await attempt()).user;
  } catch (error) {
    if (error instanceof JangadaError) return `${error.code}: ${error.message}`;
    throw error;
  }
}
