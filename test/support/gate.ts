/** An authentication gate for protocol server tests. It stores passwords in plain text instead of hashing them. */
import { ANONYMOUS_IDENTITY } from "../../src/base/access/model.ts";
import { JangadaError } from "../../src/base/errors.ts";
import type { Clock } from "../../src/base/runtime/clock.ts";
import type { Authenticator } from "../../src/services/security/credentials.ts";
import { Gate, type GateOptions } from "../../src/services/security/gate.ts";

export function plainGate(broker: GateOptions["broker"], clock: Clock): Gate {
  const authenticator: Authenticator = {
    verify(credentials) {
      const { access } = broker.state;
      if (credentials.kind !== "password") throw new JangadaError("login_failed");
      const { user, password } = credentials;
      if (access.user(user)?.password !== Buffer.from(password).toString())
        throw new JangadaError("login_failed");
      return { ...ANONYMOUS_IDENTITY, by: "password", user, revision: access.revision };
    },
    hash: async (password) => Buffer.from(password).toString(),
    cookieOf: () => ({ value: "", expiresAtMs: 0 }),
  };
  return new Gate({ broker, clock, authenticator, startsOpen: true });
}
