/** Takes any password, at once or after a while as a slow hash does. The gate has to notice a block that came meanwhile. */
import { type Login, NO_LOGIN } from "../../src/access/model.js";
import type { Broker } from "../../src/broker.js";
import type { Authenticator } from "../../src/security/credentials.js";
import type { Host } from "./setting.js";

function unused(): never {
  throw new Error("the simulator has no such login");
}

export const NO_LOGINS: Authenticator = { verify: unused, hash: unused, cookieOf: unused };

export function createSimAuthenticator(
  { id, incarnation, clock, setting }: Host,
  broker: Broker,
): Authenticator {
  const chance = setting.world.chance.stream(`logins ${id} ${incarnation}`);
  return {
    ...NO_LOGINS,
    verify(credentials): Login | Promise<Login> {
      const user = credentials.kind === "password" ? credentials.user : unused();
      const login: Login = { ...NO_LOGIN, by: "password", user, revision: broker.access.revision };
      return chance.of(0.7) ? login : clock.sleep(chance.around(setting.profile.whimMs)).then(() => login);
    },
  };
}
