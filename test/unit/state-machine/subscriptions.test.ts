/** Tests subscriptions of persistent sessions, by clause (MQTT 5.0, 3.8 and 3.10): matching, replacement and retained messages. */
import { describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import type { Command, SessionProgress, SubscriptionOptions } from "../../../src/state-machine/command.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { Driver } from "./driver.ts";
import { close, open, optionsOf, progress, subscribe, unsubscribe } from "./session-script.ts";

const MAX = limits.subscriptionsPerConnectionMax;
const message = (topic = "t") => publishOf(topic, "x");
const retained = (topic: string) => publishOf(topic, "x", {}, { retain: true });
const taken = (existed = false) => ({ existed, refused: null });
const refused = (code: string, existed = false) => ({ existed, refused: code });
const subscribed = (...subscriptions: object[]) => ({ kind: "subscribed", subscriptions });

/** Client "a" is connected as session 1, epoch 1. */
function connected(changes = {}): Driver {
  const driver = new Driver(changes);
  driver.apply(open("a"));
  return driver;
}

/** Each subscription as "filter qos (since, until]". */
function ranges(driver: Driver, session = 1): string[] {
  return driver.machine.sessions
    .byNumber(session)!
    .subscriptions.map(({ filter, qos, since, until }) => `${filter} ${qos} (${since}, ${until}]`);
}

describe("a subscription", () => {
  it("matches only messages that are published after it", () => {
    const driver = connected();
    const applied = driver.apply(message(), subscribe(1, 1, { filter: "t" }), message());
    expect(applied.results[1]).toEqual(subscribed(taken()));
    expect(ranges(driver)).toEqual(["t 1 (1, Infinity]"]);
  });

  it("keeps all its options, also after a restart", () => {
    const all: SubscriptionOptions[] = [0, 1, 2].flatMap((qos) =>
      [false, true].flatMap((flag) =>
        [0, 1, 268_435_455].map((subscriptionId, retainHandling) =>
          optionsOf({
            filter: `t/${qos}/${flag}/${subscriptionId}`,
            qos: qos as 0,
            noLocal: flag,
            retainAsPublished: !flag,
            retainHandling: retainHandling as 0,
            subscriptionId,
          }),
        ),
      ),
    );
    const driver = connected();
    driver.apply({ kind: "subscribe", session: 1, epoch: 1, subscriptions: all });
    driver.checkpoint();
    for (const restart of [false, true]) {
      if (restart) driver.restart();
      const { subscriptions } = driver.machine.sessions.byNumber(1)!;
      for (const [at, options] of all.entries()) {
        expect(subscriptions[at]).toMatchObject({ ...options, source: 0, since: 0, until: Infinity });
      }
    }
  });

  it.each([
    [
      "MQTT-3.8.4-3: with another QoS replaces the one with the same filter",
      { qos: 2 },
      ["t 1 (0, 2]", "t 2 (2, Infinity]"],
    ],
    [
      "with another identifier replaces the one with the same filter",
      { subscriptionId: 9 },
      ["t 1 (0, 2]", "t 1 (2, Infinity]"],
    ],
    [
      "with another No Local option replaces the one with the same filter",
      { noLocal: true },
      ["t 1 (0, 2]", "t 1 (2, Infinity]"],
    ],
    [
      "with another Retain As Published option replaces the one with the same filter",
      { retainAsPublished: true },
      ["t 1 (0, 2]", "t 1 (2, Infinity]"],
    ],
    ["with identical options continues the existing one", {}, ["t 1 (0, Infinity]"]],
    [
      "that differs only in Retain Handling continues the existing one",
      { retainHandling: 2 },
      ["t 1 (0, Infinity]"],
    ],
  ] as const)("%s", (_, changes, expected) => {
    const driver = connected();
    driver.apply(subscribe(1, 1, { filter: "t" }), message(), message());
    expect(driver.result(subscribe(1, 1, { filter: "t", ...changes }))).toEqual(subscribed(taken(true)));
    expect(ranges(driver)).toEqual(expected);
    expect(driver.machine.sessions.subscriptions).toBe(1);
    expect(driver.machine.sessions.byNumber(1)?.subscriptions.at(-1)).toMatchObject(changes);
  });

  it("that is replaced before any message arrives is not kept in the session's state", () => {
    const driver = connected();
    driver.apply(subscribe(1, 1, { filter: "t" }, { filter: "t", qos: 2 }));
    driver.apply(subscribe(1, 1, { filter: "t", qos: 0 }));
    expect(ranges(driver)).toEqual(["t 0 (0, Infinity]"]);
  });
});

describe("unsubscribing (MQTT-3.10.4-1 to 3.10.4-5)", () => {
  it("ends the subscription at the current position, and earlier messages stay pending", () => {
    const driver = connected();
    driver.apply(subscribe(1, 1, { filter: "t" }), message());
    const result = driver.result(unsubscribe(1, 1, "t", "t", "u"));
    expect(result).toEqual({ kind: "unsubscribed", existed: [true, false, false] });
    expect(ranges(driver)).toEqual(["t 1 (0, 1]"]);
    expect(driver.machine.sessions.subscriptions).toBe(0);
  });

  it("removes the subscription's entry once the cursor has passed its last message", () => {
    const driver = connected();
    driver.apply(subscribe(1, 1, { filter: "t" }), message(), unsubscribe(1, 1, "t"));
    driver.apply(progress(1, 1, { done: [1] }));
    expect(ranges(driver)).toEqual(["t 1 (0, 1]"]);
    driver.checkpoint();
    driver.apply(progress(1, 1, { through: 1 }));
    expect(ranges(driver)).toEqual([]);
    expect(driver.checkpoint()).toContain("s/00000001");
    driver.apply(subscribe(1, 1, { filter: "u" }), message());
    driver.apply(progress(1, 1, { through: 2 }), unsubscribe(1, 1, "u"));
    expect(ranges(driver)).toEqual([]);
  });

  it("and subscribing again starts a new range of positions", () => {
    const driver = connected();
    driver.apply(subscribe(1, 1, { filter: "t" }), message(), unsubscribe(1, 1, "t"), message());
    expect(driver.result(subscribe(1, 1, { filter: "t" }))).toEqual(subscribed(taken()));
    expect(ranges(driver)).toEqual(["t 1 (0, 1]", "t 1 (2, Infinity]"]);
  });

  it("a session's first subscription moves its cursor to the newest message, and a second subscription does not", () => {
    const driver = connected();
    for (let i = 0; i < 9; i += 1) driver.apply(message());
    expect(driver.machine.sessions.byNumber(1)?.live.through).toBe(0);
    driver.apply(subscribe(1, 1, { filter: "t" }));
    expect(driver.machine.sessions.byNumber(1)?.live.through).toBe(9);
    driver.apply(message(), subscribe(1, 1, { filter: "u" }));
    expect(driver.machine.sessions.byNumber(1)?.live.through).toBe(9);
  });

  it("a new subscription does not move the cursor past a QoS 2 message that still waits for PUBCOMP", () => {
    const driver = connected();
    driver.apply(subscribe(1, 1, { filter: "t", qos: 2 }), message(), message());
    driver.apply(progress(1, 1, { received: [2] }), progress(1, 1, { through: 1 }));
    driver.apply(unsubscribe(1, 1, "t"), message());
    driver.apply(subscribe(1, 1, { filter: "u" }));
    expect(driver.machine.sessions.byNumber(1)?.live).toMatchObject({ through: 1, received: [2] });
  });
});

describe("rejected subscriptions", () => {
  it("an invalid filter does not affect the others in the same SUBSCRIBE (MQTT-3.8.4-6)", () => {
    const driver = connected();
    const result = driver.result(
      subscribe(1, 1, { filter: "a/#/b" }, { filter: "t" }, { filter: "" }, { filter: "t", share: "a/b" }),
    );
    expect(result).toEqual(
      subscribed(refused("invalid_filter"), taken(), refused("invalid_filter"), refused("invalid_filter")),
    );
    expect(ranges(driver)).toEqual(["t 1 (0, Infinity]"]);
  });

  it("a non-persistent session cannot store an ordinary subscription in the replicated state", () => {
    const driver = new Driver();
    driver.apply(open("a", { expirySeconds: 0 }));
    expect(driver.result(subscribe(1, 1, { filter: "t" }))).toEqual(subscribed(refused("invalid_request")));
    expect(driver.machine.sessions.byNumber(1)).toMatchObject({ subscriptions: [], passes: [] });
  });

  it("at the per-session limit, a new filter is rejected and a replacement is accepted", () => {
    const driver = connected();
    const many = Array.from({ length: MAX }, (_, i) => ({ filter: `t/${i}` }));
    driver.apply(subscribe(1, 1, ...many));
    const result = driver.result(subscribe(1, 1, { filter: "more" }, { filter: "t/0", qos: 2 }));
    expect(result).toEqual(subscribed(refused("too_many_subscriptions"), taken(true)));
    driver.apply(unsubscribe(1, 1, "t/1"));
    expect(driver.result(subscribe(1, 1, { filter: "more" }))).toEqual(subscribed(taken()));
  });

  it("a subscription cannot be replaced while too many earlier subscriptions still have undelivered messages", () => {
    const driver = connected();
    const all = (qos: 1 | 2) => Array.from({ length: MAX }, (_, i) => ({ filter: `t/${i}`, qos }));
    driver.apply(subscribe(1, 1, ...all(2)), message());
    driver.apply(subscribe(1, 1, ...all(1)), message());
    const again = subscribe(1, 1, { filter: "t/0" }, { filter: "t/1", qos: 0 });
    const result = subscribed(taken(true), refused("too_many_subscriptions", true));
    expect(driver.result(again)).toEqual(result);
    driver.apply(progress(1, 1, { through: 1 }));
    expect(driver.result(again)).toEqual(subscribed(taken(true), taken(true)));
  });

  it("ended QoS 0 subscriptions never cause a new one to be rejected, because the oldest are dropped", () => {
    const driver = connected();
    driver.apply(subscribe(1, 1, { filter: "held" }), message("held"), unsubscribe(1, 1, "held"));
    for (let i = 0; i <= 2 * MAX; i += 1) {
      expect(driver.result(subscribe(1, 1, { filter: `t/${i}`, qos: 0 }))).toEqual(subscribed(taken()));
      driver.apply(message(), unsubscribe(1, 1, `t/${i}`));
    }
    const [first, second, ...rest] = ranges(driver);
    expect([first, second, rest.length]).toEqual(["held 1 (0, 1]", "t/2 0 (3, 4]", 2 * MAX - 2]);
  });

  it("at the cluster-wide limit, a new filter is rejected until another session ends", () => {
    const driver = connected({ subscriptionsMax: 2 });
    driver.apply(open("b"));
    const result = driver.result(subscribe(1, 1, { filter: "a" }, { filter: "b" }, { filter: "c" }));
    expect(result).toEqual(subscribed(taken(), taken(), refused("too_many_subscriptions")));
    expect(driver.result(subscribe(2, 1, { filter: "a" }))).toMatchObject(
      subscribed(refused("too_many_subscriptions")),
    );
    driver.apply({ kind: "displace-session", clientId: "a", forget: true });
    expect(driver.result(subscribe(2, 1, { filter: "a" }))).toEqual(subscribed(taken()));
  });
});

describe("retained messages at SUBSCRIBE (3.3.1.3, 3.8.3.1)", () => {
  /** Lists the filters of each unfinished delivery of retained messages, as one string per SUBSCRIBE. */
  const passes = (driver: Driver): string[] =>
    driver.machine.sessions
      .byNumber(1)!
      .passes.map(({ asOf, subscriptions }) => `${subscriptions.map(({ filter }) => filter)} as of ${asOf}`);

  /** Returns a connected client, with a retained message on "t" at position 1. */
  function withRetained(): Driver {
    const driver = connected();
    driver.apply(retained("t"));
    return driver;
  }

  it.each([
    [
      "MQTT-3.3.1-9: Retain Handling 0 sends them on every SUBSCRIBE",
      0,
      ["t as of 1"],
      ["t as of 1", "t as of 1"],
    ],
    [
      "MQTT-3.3.1-10: Retain Handling 1 sends them only for a new subscription",
      1,
      ["t as of 1"],
      ["t as of 1"],
    ],
    ["MQTT-3.3.1-11: Retain Handling 2 never sends them", 2, [], []],
  ] as const)("%s", (_, retainHandling, first, second) => {
    const driver = withRetained();
    driver.apply(subscribe(1, 1, { filter: "t", retainHandling }));
    expect(passes(driver)).toEqual(first);
    driver.apply(subscribe(1, 1, { filter: "t", retainHandling }));
    expect(passes(driver)).toEqual(second);
  });

  it("each SUBSCRIBE starts one delivery of retained messages, for the filters that may match one", () => {
    const driver = withRetained();
    driver.apply(
      message("u"),
      subscribe(1, 1, { filter: "u" }, { filter: "t" }, { filter: "x/+" }, { filter: "none" }),
    );
    expect(passes(driver)).toEqual(["t,x/+ as of 2"]);
    expect(driver.machine.sessions.byNumber(1)?.passes[0]).toMatchObject({ source: 1, through: 0 });
  });

  it("a filter that appears twice in one SUBSCRIBE uses its last options", () => {
    const driver = withRetained();
    driver.apply(subscribe(1, 1, { filter: "t", qos: 0 }, { filter: "t", qos: 2 }));
    expect(driver.machine.sessions.byNumber(1)?.passes).toMatchObject([
      { subscriptions: [{ filter: "t", qos: 2 }] },
    ]);
  });

  it("no delivery starts if there is no retained message, or if it has expired", () => {
    const driver = connected();
    driver.apply(subscribe(1, 1, { filter: "#" }));
    expect(passes(driver)).toEqual([]);
    driver.apply(publishOf("t", "x", {}, { retain: true, expiresAtMs: driver.timeMs + 1000 }));
    driver.timeMs += 1000;
    driver.apply(subscribe(1, 1, { filter: "t" }));
    expect(passes(driver)).toEqual([]);
  });

  it("no retained messages are delivered for a shared subscription, whether or not the session is persistent", () => {
    const driver = withRetained();
    driver.apply(open("b", { expirySeconds: 0 }));
    driver.apply(subscribe(1, 1, { filter: "t", share: "s" }), subscribe(2, 1, { filter: "t", share: "s" }));
    expect([
      driver.machine.sessions.byNumber(1)?.passes,
      driver.machine.sessions.byNumber(2)?.passes,
    ]).toEqual([[], []]);
  });

  describe("the list of QoS 2 messages that were replaced or deleted during their delivery", () => {
    /** Returns a session that is receiving three retained QoS 2 messages, on r/1 to r/3 at positions 1 to 3. */
    function withThree(): Driver {
      const driver = connected();
      for (const topic of ["r/1", "r/2", "r/3"]) driver.apply(publishOf(topic, "x", {}, AT_TWO));
      driver.apply(subscribe(1, 1, { filter: "r/+", qos: 2 }));
      return driver;
    }
    const AT_TWO = { retain: true, qos: 2 } as const;
    const gone = (driver: Driver): readonly number[] | undefined =>
      driver.machine.sessions.byNumber(1)!.passes[0]?.gone;
    const ofPass = { source: 1 };

    it.each<[string, Command, number[]]>([
      ["includes a replaced message", publishOf("r/2", "y", {}, AT_TWO), [2]],
      ["includes a deleted message", publishOf("r/2", "", {}, AT_TWO), [2]],
      ["includes the message of a deleted topic", { kind: "delete-topic", topic: "r/2" }, [2]],
      ["is unaffected by a publish without the retain flag", publishOf("r/2", "y", {}, { qos: 2 }), []],
      ["is unaffected by a retained message outside its filters", publishOf("x", "y", {}, AT_TWO), []],
    ])("%s", (_, command, expected) => {
      const driver = withThree();
      driver.apply(command);
      expect(gone(driver)).toEqual(expected);
      driver.checkpoint();
      driver.restart();
      expect(gone(driver)).toEqual(expected);
    });

    it("is sorted and has no duplicates", () => {
      const driver = withThree();
      for (const topic of ["r/3", "r/1", "r/1"]) driver.apply(publishOf(topic, "y", {}, AT_TWO));
      expect(gone(driver)).toEqual([1, 3]);
    });

    it.each<[string, Partial<SessionProgress>, number[] | undefined]>([
      ["it is acknowledged", { ...ofPass, done: [2] }, [1, 3]],
      ["its PUBREC arrives", { ...ofPass, received: [2] }, [1, 3]],
      ["the cursor passes it", { ...ofPass, through: 2 }, [3]],
      ["the pass ends", { ...ofPass, through: 3 }, undefined],
    ])("drops a message when %s", (_, news, expected) => {
      const driver = withThree();
      for (const topic of ["r/1", "r/2", "r/3"]) driver.apply(publishOf(topic, "y", {}, AT_TWO));
      driver.apply(progress(1, 1, news));
      expect(gone(driver)).toEqual(expected);
    });

    it("excludes acknowledged messages, lower-QoS subscriptions, and the session's own messages with No Local", () => {
      const driver = withThree();
      driver.apply(progress(1, 1, { ...ofPass, done: [2] }), publishOf("r/2", "y", {}, AT_TWO));
      expect(gone(driver)).toEqual([]);
      driver.apply(publishOf("own", "x", { sessionNumber: 1 }, AT_TWO), publishOf("low", "x", {}, AT_TWO));
      driver.apply(subscribe(1, 1, { filter: "own", qos: 2, noLocal: true }, { filter: "low", qos: 1 }));
      driver.apply(publishOf("own", "", {}, AT_TWO), publishOf("low", "", {}, AT_TWO));
      expect(driver.machine.sessions.byNumber(1)?.passes.map((pass) => pass.gone)).toEqual([[], []]);
    });

    it("excludes, with No Local, messages from an earlier session of the same client id (MQTT-3.8.3-3)", () => {
      const driver = connected();
      driver.apply(publishOf("own", "x", { sessionNumber: 1 }, AT_TWO), open("a", { cleanStart: true }));
      driver.apply(subscribe(2, 1, { filter: "own", qos: 2, noLocal: true }));
      driver.apply(publishOf("own", "", {}, AT_TWO));
      expect(driver.machine.sessions.byNumber(2)?.passes.map((pass) => pass.gone)).toEqual([[]]);
    });

    it("is bounded per session, and prefers the earlier SUBSCRIBE and the lowest positions", () => {
      const driver = connected();
      const topics = Array.from({ length: limits.unsettledMax + 10 }, (_, i) => `r/${i + 1}`);
      for (const topic of topics) driver.apply(publishOf(topic, "x", {}, AT_TWO));
      driver.apply(subscribe(1, 1, { filter: "#", qos: 2 }));
      driver.apply(subscribe(1, 1, { filter: "r/+", qos: 2 }));
      const ends = (): string[] =>
        driver.machine.sessions
          .byNumber(1)!
          .passes.map((pass) => `${pass.gone.length} from ${pass.gone[0]} to ${pass.gone.at(-1)}`);
      const remove = (topic: string): void => void driver.apply(publishOf(topic, "", {}, AT_TWO));
      const half = limits.unsettledMax / 2;
      for (const topic of topics.slice(0, half + 5).reverse()) remove(topic);
      expect(ends()).toEqual([`${half + 5} from 1 to ${half + 5}`, `${half - 5} from 1 to ${half - 5}`]);
      for (const topic of topics.slice(half + 5).reverse()) remove(topic);
      expect(ends()).toEqual([
        `${limits.unsettledMax} from 1 to ${limits.unsettledMax}`,
        "0 from undefined to undefined",
      ]);
      driver.checkpoint();
      driver.restart();
      expect(ends()[0]).toBe(`${limits.unsettledMax} from 1 to ${limits.unsettledMax}`);
    });
  });

  it("an unfinished delivery of retained messages survives UNSUBSCRIBE, a disconnect and a restart", () => {
    const driver = withRetained();
    driver.apply(subscribe(1, 1, { filter: "t" }), unsubscribe(1, 1, "t"), close(1, 1));
    driver.checkpoint();
    driver.restart();
    driver.apply(open("a"));
    expect(passes(driver)).toEqual(["t as of 1"]);
  });

  it("at the limit on unfinished deliveries of retained messages, a new filter is rejected and an existing one is accepted", () => {
    const driver = withRetained();
    for (let i = 0; i < MAX; i += 1) driver.apply(subscribe(1, 1, { filter: "t" }));
    expect(passes(driver)).toHaveLength(MAX);
    const result = driver.result(subscribe(1, 1, { filter: "t" }, { filter: "t", retainHandling: 2 }));
    expect(result).toEqual(subscribed(taken(true), taken(true)));
    expect(passes(driver)).toHaveLength(MAX);
    expect(driver.result(subscribe(1, 1, { filter: "+" }))).toEqual(
      subscribed(refused("too_many_subscriptions", false)),
    );
    driver.apply(progress(1, 1, { source: 1, through: 1 }));
    expect(driver.result(subscribe(1, 1, { filter: "+" }))).toEqual(subscribed(taken(false)));
  });
});
