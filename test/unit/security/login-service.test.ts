/** Tests how a node calls a login service: response validation, the timeout, the cache, throttling and limits. */

import { setImmediate as nextTurn } from "node:timers/promises";
import { describe, expect, it } from "vitest";
import { placeholderWarnings } from "../../../src/base/access/filters.ts";
import { authenticationLimits } from "../../../src/base/limits/limits.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { loginServiceProblems } from "../../../src/services/overview/health/problems.ts";
import type { LoginQuestion } from "../../../src/services/security/login-question.ts";
import {
  LoginService,
  type LoginServiceOptions,
} from "../../../src/services/security/service/login-service.ts";
import { ServiceAuthenticator } from "../../../src/services/security/service/service-authenticator.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const QUESTION: LoginQuestion = {
  protocol: "mqtt",
  user: "ana",
  password: "k7#Zq9!x",
  token: "",
  clientId: "c",
  address: "192.0.2.1",
};
const byPassword = ({ user, password }: LoginQuestion) => password === QUESTION.password && { user };
const never = () => new Promise(() => undefined);
const many = <Item>(length: number, make: (nth: number) => Item) =>
  Array.from({ length }, (_, nth) => make(nth));

function staged(answer: LoginServiceOptions["ask"], more: Partial<LoginServiceOptions> = {}) {
  const clock = new ManualClock();
  const asked: LoginQuestion[] = [];
  const lines: string[] = [];
  const logger = { ...silentLogger, warn: (...line: unknown[]) => void lines.push(JSON.stringify(line)) };
  const service = new LoginService({
    ask(question, options) {
      asked.push(question);
      return answer(question, options);
    },
    ...{ clock, logger, timeoutMs: 5_000, cacheMs: 60_000, openMax: 32, cacheBytesMax: 2 ** 24, ...more },
  });
  const verdict = async (fields: Partial<LoginQuestion> = {}) =>
    service.verdictOn({ ...QUESTION, ...fields });
  /** Returns the user name, "refused", or the error code. */
  const outcome = (fields: Partial<LoginQuestion> = {}) =>
    verdict(fields).then(
      (accepted) => accepted?.user ?? "refused",
      ({ code }) => code,
    );
  const problems = () => [...loginServiceProblems("1", service.trouble)];
  return { clock, asked, lines, service, verdict, outcome, problems };
}

describe("a login service's response", () => {
  it("gives the user's groups, grants and earliest expiry, and cannot add the user to the admins group", async () => {
    const grants = ["a/%u", "a/%u", "b/%g"].map((filter) => ({ right: "read", filter }));
    const answer = {
      user: 17,
      groups: ["x", "@y", "admins"],
      grants,
      expiresIn: 1.5,
      expiresAt: "2999-01-01T00:00:00+01:00",
    };
    const { verdict, clock, lines } = staged(() => answer);
    expect(await verdict()).toEqual({
      user: "17",
      groups: ["@x", "@y"],
      grants: { read: ["a/%u", "b/%g"], write: [] },
      expiresAtMs: clock.nowMs() + 1_500,
    });
    expect(lines).toEqual([
      expect.stringMatching(/b\/%g.*%g is no placeholder/),
      expect.stringMatching(/@admins/),
    ]);
  });

  it("may use null for absent fields", async () => {
    const { verdict } = staged(() => ({
      user: "a",
      groups: null,
      grants: null,
      expiresIn: null,
      expiresAt: null,
    }));
    expect(await verdict()).toMatchObject({ user: "a", expiresAtMs: 0 });
  });

  it.each([null, undefined, false, { user: "a", expiresIn: 0 }, { user: "a", expiresAt: new Date(0) }])(
    "of %j refuses the login",
    async (answer) => {
      const { outcome, problems } = staged(() => answer);
      expect([await outcome(), problems()]).toEqual(["refused", []]);
    },
  );

  it.each([
    [true, "must be an object"],
    ["allow", "must be an object"],
    [[{ user: "a" }], "must be an object"],
    [{}, "user must be a name"],
    [{ user: "" }, "user must be a name"],
    [{ user: "@local" }, "not beginning with @"],
    [{ user: "a", allowed: false }, "with only user"],
    [{ user: "a", groups: "x" }, "groups must be a list"],
    [{ user: "a", grants: ["a/#"] }, "grants.0 must be permissions, a colon and a topic filter"],
    [{ user: "a", grants: [{ right: "readwrite", filter: "a" }] }, "grants.0.right"],
    [{ user: "a", grants: [{ right: "read", filter: "#/a" }] }, "grants.0.filter"],
    [{ user: "a", groups: many(257, String) }, "more than 256"],
    [{ user: "a", groups: many(100, (nth) => `${nth}`.padEnd(200, "x")) }, "16384 bytes"],
    [{ user: "a", expiresIn: Number.NaN }, "expiresIn"],
    [{ user: "a", expiresIn: 1_800_000_000 }, "at most ten years"],
    [{ user: "a", expiresAt: 1_800_000_000 }, "use expiresIn"],
    [{ user: "a", expiresAt: "2999-01-01T00:00:00" }, "with a zone"],
    [{ user: "a", expiresAt: new Date(Number.NaN) }, "must be a Date"],
  ])("that is invalid (case %#) fails the login, is reported, and is not cached", async (answer, reason) => {
    const { outcome, problems, asked } = staged(() => answer);
    expect([await outcome(), await outcome(), asked.length]).toEqual(["not_ready", "not_ready", 2]);
    expect(problems()[0]?.cause).toContain(reason);
  });
});

describe("a failing login service", () => {
  it("is timed out even if it ignores the abort signal, and is listed as a problem until it recovers", async () => {
    const signals: AbortSignal[] = [];
    let isWell = false;
    const { outcome, clock, problems } = staged(
      (question, { signal }) => (isWell ? byPassword(question) : signals.push(signal) && never()),
      { openMax: 1 },
    );
    for (let round = 0; round < 3; round += 1) {
      const waiting = outcome();
      await nextTurn();
      clock.advance(5_000);
      expect(await waiting).toBe("not_ready");
    }
    expect(signals.map(({ aborted }) => aborted)).toEqual([true, true, true]);
    clock.advance(1_800_000);
    expect(problems()).toMatchObject([{ kind: "login_service", severity: "critical" }]);
    isWell = true;
    expect([await outcome(), problems()]).toEqual(["ana", []]);
  });

  it("does not block other users if it fails for only one", async () => {
    const { outcome, problems } = staged((question) =>
      question.user === "bad" ? JSON.parse("") : byPassword(question),
    );
    for (let nth = 0; nth < 20; nth += 1)
      expect([await outcome({ user: "bad" }), await outcome({ user: `u${nth}` })]).toEqual([
        "not_ready",
        `u${nth}`,
      ]);
    expect(problems()).toMatchObject([{ severity: "warning" }]);
  });

  it.each([
    [`no row for '${QUESTION.password}'`, "is not shown"],
    [`unexpected token in "${QUESTION.password.slice(0, 5)}..."`, "is not shown"],
    ["the pool is exhausted", "Error: the pool is exhausted"],
  ])("with the error %j is logged without the password", async (message, logged) => {
    const { outcome, lines, problems } = staged(() => Promise.reject(new Error(message)));
    expect(await outcome()).toBe("not_ready");
    expect(lines).toEqual([expect.stringContaining(logged)]);
    expect(JSON.stringify([lines, problems()])).not.toContain("k7#Z");
  });

  it("is not called for logins that have waited too long in the queue", async () => {
    const { outcome, clock, asked } = staged(never, { openMax: 1, timeoutMs: 20_000 });
    const all = Promise.all(many(50, (nth) => outcome({ user: `u${nth}` })));
    for (let step = 0; step < 3; step += 1) {
      clock.advance(20_000);
      await nextTurn();
    }
    expect(await all).toEqual(["not_ready", "not_ready", ...many(48, () => "overloaded")]);
    expect(asked).toHaveLength(2);
  });

  it("does not keep clients waiting when the node shuts down", async () => {
    const { outcome, service } = staged(never, { openMax: 1 });
    const all = Promise.all([outcome(), outcome({ user: "b" })]);
    service.close();
    expect(await all).toEqual(["shutting_down", "shutting_down"]);
  });
});

describe("the cache of login results", () => {
  it("serves identical requests, and a hit does not extend its lifetime", async () => {
    const { outcome, clock, asked } = staged(byPassword);
    await Promise.all(many(100, () => outcome()));
    for (let second = 0; second < 47; second += 1) {
      clock.advance(1_000);
      await outcome();
    }
    expect(asked).toHaveLength(1);
    clock.advance(13_000);
    await outcome();
    expect(asked).toHaveLength(2);
  });

  it("distinguishes requests that differ in any field", async () => {
    const { outcome, asked } = staged(({ user }) => ({ user }));
    const others = [{ user: "anak", password: "7#Zq9!x" }, { clientId: "d" }, { address: "192.0.2.2" }];
    for (const fields of [{}, ...others, { protocol: "http" } as const, { passwordBase64: "/w==" }])
      await outcome(fields);
    expect(asked).toHaveLength(6);
  });

  it("honours the response's expiry, and keeps a refusal for one second", async () => {
    let answer: object | null = null;
    const { outcome, clock, asked } = staged(() => answer);
    await outcome();
    answer = { user: "ana", expiresIn: 2 };
    expect(await outcome()).toBe("refused");
    clock.advance(1_000);
    expect(await outcome()).toBe("ana");
    clock.advance(2_000);
    expect([await outcome(), asked.length]).toEqual(["ana", 3]);
  });

  it("evicts the oldest entries when large responses fill it", async () => {
    const groups = many(100, (nth) => `${nth}`.padEnd(100, "x"));
    const { outcome, asked } = staged(({ user }) => ({ user, groups }), { cacheBytesMax: 2 ** 20 });
    for (let nth = 0; nth < 100; nth += 1) await outcome({ user: `u${nth}` });
    await outcome({ user: "u99" });
    expect(asked).toHaveLength(100);
    await outcome({ user: "u0" });
    expect(asked).toHaveLength(101);
  });
});

describe("a connection storm", () => {
  it("of 10,000 clients with one address and user name is admitted, with at most 24 service calls at a time", async () => {
    let [open, most] = [0, 0];
    const { outcome } = staged(async ({ clientId }) => {
      open += 1;
      most = Math.max(most, open);
      await nextTurn();
      open -= 1;
      return { user: clientId };
    });
    const users = await Promise.all(
      many(10_000, (nth) => outcome({ password: `p${nth}`, clientId: `d${nth}` })),
    );
    expect([new Set(users).size, most]).toEqual([10_000, 24]);
  });

  it("from one IPv6 network leaves request slots free for other addresses", async () => {
    const { outcome } = staged((question) => (question.user === "ana" ? byPassword(question) : never()));
    for (let nth = 0; nth < 1_000; nth += 1) void outcome({ user: `u${nth}`, address: `2001:db8::${nth}` });
    expect(await outcome()).toBe("ana");
  });
});

describe("credential guessing", () => {
  it("is throttled by user and address, even for a cached password and for concurrent guesses", async () => {
    const { outcome, asked, clock } = staged(byPassword);
    await outcome();
    await Promise.all(many(1_000, (nth) => outcome({ password: `guess${nth}` })));
    expect(asked.length).toBeLessThanOrEqual(1 + authenticationLimits.guessesMax + 24);
    expect(await outcome()).toBe("rate_limited");
    expect([await outcome({ user: "rui" }), await outcome({ address: "192.0.2.2" })]).toEqual(["rui", "ana"]);
    clock.advance(34 * authenticationLimits.guessPeriodMs);
    expect(await outcome()).toBe("ana");
  });

  it("is not suspected when a device retries one outdated password with new client ids", async () => {
    const { outcome } = staged(byPassword);
    for (let nth = 0; nth < 50; nth += 1) await outcome({ password: "old", clientId: `c${nth}` });
    expect(await outcome()).toBe("ana");
  });

  it("of tokens is throttled by address, except for a token that was already accepted", async () => {
    const { outcome, asked } = staged(({ token }) => token === "right" && { user: "ana" });
    const bearer = (token: string) => outcome({ user: "", password: "", token });
    await bearer("right");
    for (let nth = 0; nth < 300; nth += 1) await bearer(`guess${nth}`);
    expect([asked.length, await bearer("more"), await bearer("right")]).toEqual([101, "rate_limited", "ana"]);
  });

  it("from a shared address does not lock out valid long tokens, or the long passwords of other users", async () => {
    const right = "r".repeat(authenticationLimits.unguessableLength);
    const { outcome } = staged(({ password, token }) => (password || token) === right && { user: "in" });
    const ways = (secret: string, user: string) => [
      outcome({ user: "", password: "", token: secret }),
      outcome({ user: "", password: secret }),
      outcome({ user, password: secret }),
    ];
    for (let nth = 0; nth < 300; nth += 1)
      await Promise.all([...ways(`${nth}`, "rui"), ...ways(`${right}${nth}`, "rui")]);
    expect(await Promise.all(ways(right, "ana"))).toEqual(["in", "in", "in"]);
    expect(await outcome({ user: "rui", password: right })).toBe("rate_limited");
  });

  it.each([" ".repeat(40), "\0".repeat(40), `\0${"x".repeat(40)}`])(
    "is still throttled when guesses are lengthened with the padding %j, which a database or a hash may ignore",
    async (padding) => {
      const { outcome, asked } = staged(byPassword);
      for (let nth = 0; nth < 200; nth += 1) await outcome({ password: `guess${nth}${padding}` });
      expect(asked).toHaveLength(authenticationLimits.guessesMax);
    },
  );
});

it("logins through a login service fail as not ready until the cluster has stored that it uses one", async () => {
  const { service, clock, asked } = staged(byPassword);
  const state = new Machine();
  const { access } = state;
  let isRefusing = true;
  const submit: ConstructorParameters<typeof ServiceAuthenticator>[1]["submit"] = (command, done) => {
    if (!isRefusing && command.kind === "change-access") access.advance(command.changes);
    done(isRefusing ? { kind: "failed", code: "no_leader" } : { kind: "done" });
  };
  const logins = new ServiceAuthenticator(service, { state, submit }, clock, silentLogger);
  await expect(logins.logIn(QUESTION)).rejects.toMatchObject({
    code: "not_ready",
    message: expect.stringMatching(/not in use yet \(no_leader\)/),
  });
  isRefusing = false;
  clock.advance(1_000);
  expect([access.isClosed, access.key !== "", asked]).toEqual([true, true, []]);
  expect(await logins.logIn(QUESTION)).toMatchObject({ by: "service", user: "ana" });
});

it("an unknown placeholder in a grant causes a warning, and valid filters do not", () => {
  // biome-ignore lint/suspicious/noTemplateCurlyInString: EMQX writes its placeholders so.
  for (const filter of ["a/%g", "%U/#", "%u/%%/%d", "a/${username}", "a/{client_id}"])
    expect(placeholderWarnings([filter, filter]), filter).toHaveLength(1);
  expect(placeholderWarnings(["a/%u/%c", "100%", "a/%%g", "a%2Fb", "caf%C3%A9", "$SYS/#"])).toEqual([]);
});
