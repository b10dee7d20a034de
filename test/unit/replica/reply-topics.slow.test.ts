/**
 * Simulates a day in which a new topic is used once every second, as in request and response. The state must not grow
 * with the number of topics. Uses the state machine, the leader's empty-topic remover and retention by age, on a manual
 * clock.
 */
import { expect, it } from "vitest";
import { EmptyTopicRemover } from "../../../src/replica/maintenance/empty-topic-remover.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { appended, Driver } from "../state-machine/driver.ts";

const HOUR_S = 3_600;
const RETENTION_S = HOUR_S / 2;
const EMPTY_S = 600;
const LOOK_S = 30;

class Day {
  readonly driver = new Driver();
  readonly #clock = new ManualClock();
  /** Maps each topic to the second at which its message arrived, until retention would have removed that message. */
  readonly #kept = new Map<number, number>();
  #second = 0;
  isMemberDown = false;

  constructor() {
    const { driver } = this;
    driver.apply({ kind: "adopt-behaviour", clusterVersion: 2 });
    new EmptyTopicRemover({
      clock: this.#clock,
      submit: (command, done) => done(driver.result(command)),
      isLeader: () => true,
      machine: () => driver.machine,
      store: {
        stats: (id) => ({ messages: this.#kept.has(id) ? 1 : 0, bytes: 0, firstPosition: 0 }),
      },
      emptyEverywhere: async (topics) => (this.isMemberDown ? null : topics),
      emptyMs: EMPTY_S * 1_000,
      periodMs: LOOK_S * 1_000,
    }).start();
  }

  async pass(hours: number): Promise<void> {
    for (const end = this.#second + hours * HOUR_S; this.#second < end; this.#second += 1) {
      this.driver.timeMs += 1_000;
      const [message] = appended(
        this.driver.apply(publishOf(`reply/${String(this.#second).padStart(5, "0")}`, "x")),
      );
      this.#kept.set(message!.topic.id, this.#second);
      for (const [id, second] of this.#kept) {
        if (second > this.#second - RETENTION_S) break;
        this.#kept.delete(id);
      }
      this.#clock.advance(1_000);
      // A scan of the topics takes a few turns.
      if (this.#second % LOOK_S === 0) for (let turn = 0; turn < 6; turn += 1) await this.#turn();
    }
  }

  /** Returns the number of topics and the size of the whole state in bytes. */
  size(): { topics: number; bytes: number } {
    this.driver.checkpoint();
    const bytes = this.driver.records().reduce((sum, { key, value }) => sum + key.length + value.length, 0);
    return { topics: this.driver.machine.topics.size, bytes };
  }

  async #turn(): Promise<void> {
    this.#clock.advance(0);
    await Promise.resolve();
  }
}

it("with a new topic every second, empty topics are removed, so the state is no larger after 24 hours than after 8", async () => {
  const day = new Day();
  await day.pass(8);
  const early = day.size();
  await day.pass(16);
  const late = day.size();
  // The limit allows for topics with a message, empty topics that await removal, and topics created since the last scan.
  expect(late.topics).toBeLessThanOrEqual(RETENTION_S + EMPTY_S + 2 * LOOK_S);
  expect(late.topics).toBeGreaterThanOrEqual(RETENTION_S + EMPTY_S);
  expect(late.bytes / early.bytes).toBeLessThan(1.01);
});

it("no empty topic is removed while a member does not respond", async () => {
  const day = new Day();
  day.isMemberDown = true;
  await day.pass(2);
  expect(day.size().topics).toBe(2 * HOUR_S);
  day.isMemberDown = false;
  await day.pass(0.1);
  expect(day.size().topics).toBeLessThanOrEqual(RETENTION_S + EMPTY_S + 2 * LOOK_S);
});
