import * as fc from "fast-check";
import { describe, expect, it, onTestFinished } from "vitest";
import { LOCAL_IDENTITY } from "../../../src/base/access/model.ts";
import { authenticationLimits } from "../../../src/base/limits/limits.ts";
import { givenBounds } from "../../../src/base/runtime/given-memory.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { createAuthCache } from "../../../src/services/security/auth-cache.ts";
import { AuthenticationQueue } from "../../../src/services/security/authentication-queue.ts";
import { writeCookie } from "../../../src/services/security/cookies.ts";
import { sourceOf } from "../../../src/services/security/guess-limiter.ts";
import { HashThread } from "../../../src/services/security/hash-thread.ts";
import { newLocalSecret } from "../../../src/services/security/local-secret.ts";
import { PasswordChecker } from "../../../src/services/security/password-checker.ts";
import { generatePassword, isPasswordHash, parseHash } from "../../../src/services/security/passwords.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { HASHES, outcome, PASSWORD, STORED_HASHES, Stage, user } from "./support.ts";

const WRONG = "login_failed: the name or the password is wrong";
const THROTTLED = "rate_limited: too many wrong passwords for this name from this address; try again in 6 s";
const generated = generatePassword();
const numbers = (length: number): number[] => Array.from({ length }, (_, index) => index);

describe("password hashes", () => {
  it("from mosquitto or our own argon2id match only their password, and a match is cached", async () => {
    const stage = new Stage();
    const chosen = await stage.authenticator.hash(Buffer.from(PASSWORD));
    expect(chosen).toMatch(/^\$argon2id\$v=19\$m=19456,t=2,p=1\$/);
    for (const [name, hash] of Object.entries({ ...HASHES, chosen })) {
      stage.rules.advance([user(name, hash)]);
      for (const wrong of ["", "password 1"])
        expect(await outcome(() => stage.password(name, wrong))).toBe(WRONG);
      const login = await stage.password(name, PASSWORD);
      expect(stage.rules.admits(login)).toBe(true);
      expect(stage.password(name, PASSWORD)).toEqual(login);
    }
  });

  it("that an earlier release stored match only their password", async () => {
    const { passwords } = new Stage().authenticator;
    for (const [password, hash] of STORED_HASHES) {
      const right = Buffer.from(password);
      expect(await passwords.fits(hash, hash, Buffer.concat([right, Buffer.of(0)]), "::1"), hash).toBe(false);
      expect(await passwords.fits(hash, hash, right, "::1"), hash).toBe(true);
    }
  });

  it.each([
    ...Object.values(HASHES).map((hash) => hash.slice(0, -3)),
    HASHES["2.0"].replace("101", "0"),
    HASHES["2.0"].replace("101", "2000001"),
    HASHES["2.1 argon2id"].replace("47104", "4710400"),
    HASHES["2.1 argon2id"].replace("t=1", "t=100"),
    HASHES["2.1 argon2id"].replace("p=1", "p=9999"),
    "plain",
  ])("that are truncated or too expensive are rejected (case %#)", (text) => {
    expect(isPasswordHash(text)).toBe(false);
  });

  it.each([0, 4_097])("cannot be created from a password of %i bytes", async (bytes) => {
    await expect(new Stage().authenticator.hash(Buffer.alloc(bytes))).rejects.toThrow("1 to 4096 bytes");
  });

  it("that are replaced while a login is being verified make that login invalid", async () => {
    const stage = new Stage(user("a", HASHES["2.0"]));
    const login = stage.password("a", PASSWORD);
    stage.rules.advance([user("a", generated.hash)]);
    expect(stage.rules.admits(await login)).toBe(false);
    expect(await outcome(() => stage.password("a", PASSWORD))).toBe(WRONG);
  });

  it("give the same result whether or not the check is cached", async () => {
    const secrets = fc.constantFrom(
      [PASSWORD, HASHES["1.6"]],
      [generated.password, generated.hash],
      ["b", ""],
    );
    const steps = fc.array(fc.tuple(fc.constantFrom("a", "ab", ""), secrets, secrets), { size: "medium" });
    await fc.assert(
      fc.property(steps, (attempts) => {
        const checker = new PasswordChecker({ digest: () => Promise.reject() }, new ManualClock());
        for (const [name, [right, hash], [given]] of attempts) {
          expect(checker.fits(name, hash, Buffer.from(given), "::1")).toBe(hash !== "" && given === right);
        }
      }),
    );
  });

  it("are computed in a thread that restarts after a failure or an idle period, and stays stopped once closed", async () => {
    const clock = new ManualClock();
    const thread = new HashThread(clock, silentLogger);
    onTestFinished(() => thread.close());
    const { recipe, digest } = parseHash(HASHES["2.0"])!;
    const job = { recipe, password: Buffer.from(PASSWORD) };
    const bad = thread.digest({ ...job, recipe: { ...recipe, scheme: "pbkdf2", rounds: 0 } });
    await expect(bad).rejects.toMatchObject({ code: "not_ready" });
    expect(Buffer.from(await thread.digest(job))).toEqual(digest);
    expect(clock.nextTimerMs).toBe(authenticationLimits.hashThreadIdleMs);
    clock.advance(authenticationLimits.hashThreadIdleMs);
    expect(Buffer.from(await thread.digest(job))).toEqual(digest);
    thread.close();
    await expect(thread.digest(job)).rejects.toMatchObject({ code: "not_ready" });
  });
});

describe("concurrent logins", () => {
  it("of 2,000 devices behind one address all succeed", async () => {
    const names = numbers(2_000).map((number) => `device-${number}`);
    const stage = new Stage(...names.map((name) => user(name, HASHES["2.0"])));
    expect(await Promise.all(names.map((name) => outcome(() => stage.password(name, PASSWORD))))).toEqual(
      names,
    );
  });

  it("with identical credentials share one hash computation, whose result is cached even if they time out", async () => {
    const clock = new ManualClock();
    const jobs: ((digest: Uint8Array) => void)[] = [];
    const checker = new PasswordChecker(
      { digest: () => new Promise((resolve) => jobs.push(resolve)) },
      clock,
    );
    const attempt = () => checker.fits("a", HASHES["2.0"], Buffer.from(PASSWORD), "::1");
    const all = Promise.all(numbers(100).map(attempt));
    clock.advance(authenticationLimits.hashWaitMs);
    await expect(all).rejects.toMatchObject({ code: "overloaded" });
    expect(jobs).toHaveLength(1);
    jobs[0]!(parseHash(HASHES["2.0"])!.digest);
    await new Promise(setImmediate);
    expect(attempt()).toBe(true);
  });

  it("from one source cannot fill the queue or starve another source", async () => {
    const queue = new AuthenticationQueue(1);
    let order = "";
    const run = (source: string) =>
      queue.run(source, 1, givenBounds().waitingAuthenticationBytes / 8, async () => {
        order += source;
      });
    const flood = numbers(5).map(() => run("a"));
    expect(() => run("a")).toThrow("too many clients are waiting");
    await Promise.all([...flood, run("b")]);
    await run("a");
    expect(order).toBe("aabaaaa");
  });

  it("evict the least recently used entries from the cache", () => {
    const recent = createAuthCache<number>();
    for (const number of numbers(authenticationLimits.rememberedMax + 10)) {
      recent.set(String(number), number);
      recent.get("0");
    }
    expect([recent.get("0"), recent.get("1")]).toEqual([0, undefined]);
  });
});

describe("password guesses", () => {
  const users = [user("a", HASHES["1.6"]), user("b", HASHES["2.0"]), user("device", generated.hash)];
  const guess = (stage: Stage, name: string): Promise<string[]> =>
    Promise.all(numbers(11).map((number) => outcome(() => stage.password(name, `guess ${number}`))));

  it.each(["a", "b", "device", "unknown", "long".repeat(99)])(
    "get the same errors for any user name, known or not (case %#)",
    async (name) => {
      expect(await guess(new Stage(...users), name)).toEqual([...Array(10).fill(WRONG), THROTTLED]);
    },
  );

  it("temporarily throttle only the guessed user at that address, and never block a generated password", async () => {
    const stage = new Stage(...users);
    await stage.password("a", PASSWORD);
    await guess(stage, "a");
    await guess(stage, "device");
    expect(await outcome(() => stage.password("a", PASSWORD))).toBe(THROTTLED);
    expect(await outcome(() => stage.password("a", PASSWORD, "192.0.2.2"))).toBe("a");
    expect(await outcome(() => stage.password("b", PASSWORD))).toBe("b");
    expect(stage.password("device", generated.password)).toMatchObject({ user: "device" });
    stage.clock.advance(6_000);
    expect(await outcome(() => stage.password("a", PASSWORD))).toBe("a");
    expect(await outcome(() => stage.password("a", "one more"))).toBe(WRONG);
    expect(await outcome(() => stage.password("a", "two more"))).toBe(THROTTLED);
  });

  it("do not include retries of the same outdated password", async () => {
    const stage = new Stage(...users);
    for (const _ of numbers(30)) expect(await outcome(() => stage.password("a", "old"))).toBe(WRONG);
    expect(await outcome(() => stage.password("a", PASSWORD))).toBe("a");
  });

  it.each([
    ["192.0.2.1:4711", "192.0.2.1"],
    ["::ffff:192.0.2.1", "192.0.2.1"],
    ["2001:db8:1:2:3:4:5:6", "2001:db8:1:2"],
    ["[2001:db8::3:4:5:6]:4711", "2001:db8:0:0"],
    ["2001:db8::3:4:5:6:4711", "2001:db8:0:0"],
    ["2001::2:3:4:5:6%eth0", "2001:0:0:2"],
  ])("from %s are attributed to the source %s", (address, source) => {
    expect(sourceOf(address)).toBe(source);
  });
});

describe("a login cookie", () => {
  const node = (key: string): Stage => new Stage({ op: "set-key", key }, user("a", generated.hash));
  const show = (stage: Stage, value: string) =>
    outcome(() => stage.authenticator.verify({ kind: "cookie", value }, "::1"));

  it("is valid on any node of its cluster, unless it is modified or expired", async () => {
    const [one, two] = [node("key"), node("key")];
    const { value } = one.authenticator.cookieOf(await one.password("a", generated.password));
    expect(await show(two, value)).toBe("a");
    expect(await show(node("other"), value)).toContain("log in again");
    for (const bad of [
      "",
      ".",
      "ä",
      value.slice(1),
      value.slice(0, -1),
      `${value}.`,
      value.replace("e", "f"),
    ]) {
      expect(await show(two, bad)).toContain("log in again");
    }
    two.clock.advance(authenticationLimits.cookieMs);
    expect(await show(two, value)).toContain("log in again");
  });

  it("expires no later than its identity, and is refused if too large for a browser", () => {
    const { authenticator, clock } = node("key");
    const login = { ...LOCAL_IDENTITY, expiresAtMs: clock.nowMs() + 5 };
    expect(authenticator.cookieOf(login).expiresAtMs).toBe(login.expiresAtMs);
    expect(() => authenticator.cookieOf({ ...login, groups: Array(500).fill("@group") })).toThrow(
      "too many groups",
    );
  });

  it("is neither issued nor accepted without a cluster key", async () => {
    const stage = new Stage();
    expect(() => stage.authenticator.cookieOf(LOCAL_IDENTITY)).toThrow("first user");
    expect(await show(stage, writeCookie({ ...LOCAL_IDENTITY, expiresAtMs: 9e12 }, ""))).toContain(
      "log in again",
    );
  });
});

it("the local secret is accepted as a token or a password, but only by its own node", async () => {
  const stage = new Stage();
  expect([stage.bearer(stage.localSecret), stage.password("any", stage.localSecret)]).toEqual([
    LOCAL_IDENTITY,
    LOCAL_IDENTITY,
  ]);
  expect(await outcome(() => stage.bearer(newLocalSecret()))).toContain("another node or an earlier start");
});
