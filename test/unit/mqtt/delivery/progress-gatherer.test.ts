/** Tests when and in which batches clients' acknowledgements are proposed to the log. */
import { beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { limits } from "../../../../src/base/limits/limits.ts";
import {
  ProgressGatherer,
  type ProgressReporter,
} from "../../../../src/protocols/mqtt/delivery/progress-gatherer.ts";
import type { Command, SessionProgress } from "../../../../src/state-machine/command.ts";
import type { CommandResult } from "../../../../src/state-machine/effects.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { publishOf } from "../../commands/arbitrary-command.ts";
import { open } from "../../state-machine/session-script.ts";

let clock: ManualClock;
let gatherer: ProgressGatherer;
/** The submitted commands that have no result yet. */
let underWay: { sessions: number[]; done: (result: CommandResult) => void }[];
/** Tells the gatherer that another command is being submitted. */
let announce: (next: Command) => void;

beforeEach(() => {
  clock = new ManualClock();
  underWay = [];
  announce = () => undefined;
  gatherer = new ProgressGatherer({
    clock,
    broker: {
      beforeNextSubmit(listener) {
        announce = listener;
      },
      submit(command: Command, done) {
        if (command.kind !== "progress") throw new Error(command.kind);
        underWay.push({ sessions: command.entries.map(({ session }) => session), done });
      },
    },
  });
});

/** A fake client that has `news` acknowledgement entries to report, and records when they have been applied. */
class Reporter implements ProgressReporter {
  readonly log: string[] = [];
  readonly #number: number;
  news = 0;
  asked = 0;
  #taken = 0;

  constructor(number: number, news = 1) {
    this.#number = number;
    this.news = news;
  }

  takeProgress(): readonly SessionProgress[] {
    const entry = {
      session: this.#number,
      epoch: 1,
      source: 0,
      through: 1,
      sentThrough: 0,
      received: [],
      done: [],
    };
    this.asked += 1;
    this.#taken += this.news;
    this.news = 0;
    return Array.from({ length: this.#taken }, () => entry);
  }

  progressApplied(): void {
    this.log.push("applied");
    this.#taken = 0;
  }
}

function answer(index: number, result: CommandResult = { kind: "done" }): void {
  underWay.splice(index, 1)[0]?.done(result);
}

const sessions = (): number[][] => underWay.map((each) => each.sessions);

describe("acknowledgements that no delivery is waiting for", () => {
  beforeEach(() => {
    gatherer.lazily(new Reporter(1));
    announce(publishOf("a", "x"));
    clock.advance(limits.progressPeriodMs);
    expect(sessions()).toEqual([]);
  });

  test("are proposed together with the next command once their delay has passed", () => {
    announce(publishOf("a", "x"));
    clock.turn();
    expect(sessions()).toEqual([[1]]);
    expect(clock.nextTimerMs).toBeNull();
  });

  test("are proposed before a command that may take over their session", () => {
    announce(open("me"));
    expect(sessions()).toEqual([[1]]);
  });

  test("are proposed on their own if no other command follows", () => {
    clock.advance(200);
    expect(sessions()).toEqual([[1]]);
  });

  test("do not delay the acknowledgements of another client that may be waiting", () => {
    gatherer.later(new Reporter(2));
    clock.turn();
    expect(sessions()).toEqual([[1, 2]]);
  });

  test("are proposed without waiting for another command if there are many", () => {
    for (let session = 2; session <= 200; session += 1) gatherer.lazily(new Reporter(session));
    clock.turn();
    expect(sessions().flat()).toHaveLength(200);
  });
});

describe("scheduling the reports of clients' acknowledgements", () => {
  test("an urgent report is sent at the end of the turn, together with non-urgent ones", () => {
    gatherer.later(new Reporter(1));
    gatherer.soon(new Reporter(2));
    expect(sessions()).toEqual([]);
    clock.turn();
    expect(sessions()).toEqual([[1, 2]]);
  });

  test("non-urgent reports within one period are sent together", () => {
    gatherer.later(new Reporter(1));
    clock.advance(limits.progressPeriodMs - 1);
    gatherer.later(new Reporter(2));
    expect(sessions()).toEqual([]);
    clock.advance(1);
    expect(sessions()).toEqual([[1, 2]]);
  });

  test("registered clients are polled periodically until they leave", () => {
    const [stays, leaves] = [new Reporter(1), new Reporter(2, 0)];
    gatherer.join(stays);
    gatherer.join(leaves);
    gatherer.leave(leaves);
    clock.advance(limits.cursorPeriodMs);
    expect(sessions()).toEqual([[1]]);
    gatherer.leave(stays);
    expect(clock.nextTimerMs).toBeNull();
  });

  test("many clients are polled at a steady rate, each once per round", () => {
    for (let session = 1; session <= 4_000; session += 1) gatherer.join(new Reporter(session, 0));
    const asked = vi.spyOn(Reporter.prototype, "takeProgress");
    onTestFinished(() => asked.mockRestore());
    clock.advance(limits.cursorPeriodMs + limits.checkpointPeriodMs);
    expect(asked.mock.calls.length).toBeLessThan(200);
    clock.advance(15_000);
    expect(asked.mock.calls).toHaveLength(4_000);
    expect(new Set(asked.mock.contexts).size).toBe(4_000);
  });

  test("a client with no new acknowledgements causes no command", () => {
    gatherer.soon(new Reporter(1, 0));
    clock.turn();
    expect(sessions()).toEqual([]);
  });
});

describe("limits on the uncommitted commands that record acknowledgements", () => {
  test("a client's next urgent report waits for the previous result, and is then sent immediately", () => {
    const reporter = new Reporter(1);
    gatherer.soon(reporter);
    clock.turn();
    reporter.news = 1;
    gatherer.soon(reporter);
    clock.turn();
    expect(sessions()).toEqual([[1]]);
    answer(0);
    expect(reporter.log).toEqual(["applied"]);
    clock.turn();
    expect(sessions()).toEqual([[1]]);
  });

  test("a client's next non-urgent report waits for the previous result and one more period", () => {
    const reporter = new Reporter(1);
    gatherer.soon(reporter);
    clock.turn();
    reporter.news = 1;
    gatherer.later(reporter);
    answer(0);
    clock.turn();
    expect(sessions()).toEqual([]);
    clock.advance(limits.progressPeriodMs);
    expect(sessions()).toEqual([[1]]);
  });

  test("at most four commands are in flight", () => {
    for (let session = 1; session <= 6; session += 1) {
      gatherer.soon(new Reporter(session));
      clock.turn();
    }
    expect(sessions()).toEqual([[1], [2], [3], [4]]);
    answer(0);
    clock.turn();
    expect(sessions()).toEqual([[2], [3], [4], [5, 6]]);
  });

  test("a large batch is split into several commands", () => {
    for (let session = 1; session <= 3; session += 1) gatherer.soon(new Reporter(session, 600));
    clock.turn();
    expect(sessions().map((each) => each.length)).toEqual([1_200, 600]);
  });
});

describe("a rejected command that records acknowledgements", () => {
  test("is retried after a delay", () => {
    const reporter = new Reporter(1);
    gatherer.soon(reporter);
    clock.turn();
    answer(0, { kind: "failed", code: "not_ready" });
    expect(reporter.log).toEqual([]);
    gatherer.soon(new Reporter(2));
    clock.advance(limits.progressPeriodMs);
    expect(sessions()).toEqual([]);
    clock.advance(1_000);
    expect(sessions()).toEqual([[1, 2]]);
  });

  test("is also retried if submit rejects it synchronously", () => {
    const refusing = new ProgressGatherer({
      clock,
      broker: {
        beforeNextSubmit: () => undefined,
        submit: (_, done) => done({ kind: "failed", code: "overloaded" }),
      },
    });
    const reporter = new Reporter(1);
    refusing.soon(reporter);
    clock.turn();
    clock.advance(1_000);
    expect(reporter.asked).toBeGreaterThan(2);
    expect(reporter.log).toEqual([]);
  });
});

describe("a client that leaves", () => {
  test("has its uncommitted acknowledgements resubmitted immediately", () => {
    const reporter = new Reporter(1);
    gatherer.soon(reporter);
    clock.turn();
    gatherer.leave(reporter);
    expect(reporter.log).toEqual([]);
    expect(sessions()).toEqual([[1], [1]]);
    answer(1);
    answer(0);
    expect(reporter.log).toEqual([]);
  });

  test("causes no command if it has no new acknowledgements", () => {
    const reporter = new Reporter(1, 0);
    gatherer.join(reporter);
    gatherer.leave(reporter);
    expect(sessions()).toEqual([]);
  });
});
