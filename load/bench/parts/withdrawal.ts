/** Measures the cost of deny rules and of revocations, each against the same node without them. */
import { randomBytes } from "node:crypto";
import { SignJWT } from "jose";
import { type Account, Administrator } from "../../lib/accounts.ts";
import { inParallel } from "../../lib/support.ts";
import { formatNumber } from "../../lib/table.ts";
import { type Contestant, SERVER_CPU } from "../contestants.ts";
import { OURS } from "../report.ts";
import { contest, type Part } from "../rounds.ts";
import { type Entrance, loggingIn, WARM_UP_SECONDS } from "./access.ts";
import { fanningOut } from "./mqtt.ts";

const DENY_RULES = 10;
const REVOCATIONS = 100_000;
const DEVICES = 5_000;

/** Returns a node that `prepare` gives `count` of `what`, and one that it gives none. */
function withAndWithout(
  count: number,
  what: string,
  prepare: (administrator: Administrator, count: number) => Promise<Account[]>,
): Contestant<Entrance>[] {
  return [count, 0].map((given) => ({
    key: "jangada",
    name: `${OURS}, ${formatNumber(given)} ${what}`,
    async start(group) {
      const node = await group.serve({ cpu: SERVER_CPU });
      const accounts = await prepare(await Administrator.first(node.http), given);
      return { ...node, accounts, account: accounts[0] };
    },
  }));
}

export const denials: Part = {
  title: "Fan-out with deny rules",
  columns: { cpuEach: "CPU time each" },
  note: "Every deny rule overlaps the subscribers' filter. Both nodes share one core at the same time, so that noise hits both alike. Proof: the subscribers get every message.",
  run(settings) {
    const contestants = withAndWithout(DENY_RULES, "deny rules", async (administrator, count) => {
      const account = await administrator.addUser("shop");
      await administrator.grant("shop", ["read", "write"], "load/#");
      for (let at = 0; at < count; at += 1)
        await administrator.deny("shop", ["read", "write"], `load/+/secret-${at}/#`);
      return [account];
    });
    const load = (seconds: number) => fanningOut({ ...settings, seconds }, 20, "load/shop/0", "load/#");
    return contest(settings, {
      contestants,
      warmUp: load(WARM_UP_SECONDS),
      works: [["MQTT QoS 0, deliveries to 20 subscribers", load(settings.seconds)]],
      together: true,
    });
  },
};

export const revocations: Part = {
  title: "Logins with revocations",
  columns: { cpuEach: "CPU time each" },
  note: "Each device connects with its own token, which is not revoked. Both nodes share one core at the same time. Proof: every connection is accepted.",
  run(settings) {
    const contestants = withAndWithout(REVOCATIONS, "revocations", async (administrator, count) => {
      const secret = randomBytes(32);
      const keys = [{ kty: "oct", k: secret.toString("base64url") }];
      await administrator.setIssuer("shop", { audience: "jangada", algorithms: ["HS256"], keys });
      await inParallel(count, 200, (at) => administrator.revokeToken("shop", `revoked-${at}`));
      const signed = async (name: string): Promise<Account> => {
        const token = new SignJWT({ iss: "shop", aud: "jangada", sub: name, jti: name }).setIssuedAt();
        return {
          name,
          password: await token.setProtectedHeader({ alg: "HS256" }).setExpirationTime("1h").sign(secret),
        };
      };
      return Promise.all(Array.from({ length: DEVICES }, (_, at) => signed(`device-${at}`)));
    });
    const measure = loggingIn(DEVICES);
    return contest(settings, {
      contestants,
      warmUp: measure,
      works: [[`${formatNumber(DEVICES)} devices`, measure]],
      together: true,
    });
  },
};
