/** Calls the consumer routes of one node as one user. */
import { expect } from "vitest";
import type { ConsumerJson } from "../../../src/protocols/http/consumers/consumer-json.ts";
import { eventually } from "../../support/eventually.ts";
import { ask, type Headers } from "../http/access/closed-host.ts";

export interface Job {
  readonly id: string;
  readonly topic: string;
  readonly payload: string;
  readonly receipt: string;
  readonly attempt: number;
}

export const payloadsOf = (jobs: readonly Pick<Job, "payload">[]): string[] =>
  jobs.map(({ payload }) => payload);
export const receiptsOf = (jobs: readonly Job[]): string[] => jobs.map(({ receipt }) => receipt);

export class Api {
  readonly url: string;
  readonly headers: Headers;

  constructor(url: string, headers: Headers = {}) {
    this.url = url;
    this.headers = headers;
  }

  /** Sends a request. `line` is the method and the path, such as "GET /consumers". */
  ask(line: string, body?: unknown): ReturnType<typeof ask> {
    return ask(this.url, line, this.headers, body);
  }

  /** Sends a request that must succeed, and returns its JSON. */
  async do(line: string, body?: unknown): Promise<Awaited<ReturnType<typeof ask>>["json"]> {
    const { status, json } = await this.ask(line, body);
    expect(status, `${line}: ${json.detail}`).toBeLessThan(300);
    return json;
  }

  async text(path: string): Promise<string> {
    return (await fetch(`${this.url}${path}`, { headers: this.headers })).text();
  }

  /** Adds a consumer. Its filter is `NAME/#` unless the settings override that. */
  add(name: string, settings: object = {}): Promise<ConsumerJson> {
    return this.do(`PUT /consumers/${name}`, { filters: [`${name}/#`], ...settings });
  }

  show(name: string): Promise<ConsumerJson> {
    return this.do(`GET /consumers/${name}`);
  }

  /** Waits until the consumer has these fields. */
  async shows(name: string, fields: object): Promise<void> {
    await eventually(async () => expect(await this.show(name)).toMatchObject(fields));
  }

  /** Publishes the payloads in sequence and returns their ids. */
  async publish(topic: string, ...payloads: readonly string[]): Promise<string[]> {
    const ids: string[] = [];
    for (const payload of payloads)
      ids.push((await this.do(`POST /topic/messages?topic=${topic}`, payload)).id);
    return ids;
  }

  /** Publishes `count` messages whose payloads are the numbers from 0. */
  async publishMany(topic: string, count: number): Promise<void> {
    const lines = Array.from({ length: count }, (_, at) => at).join("\n");
    const headers = { ...this.headers, "content-type": "application/x-ndjson" };
    expect((await ask(this.url, `POST /topic/messages?topic=${topic}`, headers, lines)).status).toBe(201);
  }

  async pull(name: string, query = "max=100"): Promise<Job[]> {
    return (await this.do(`POST /consumers/${name}/pull?${query}`)).messages;
  }

  /** Sends acknowledgements and returns the receipts that were stale. */
  async ack(name: string, answers: object): Promise<string[]> {
    return (await this.do(`POST /consumers/${name}/ack`, answers)).stale;
  }

  /** Pulls and acknowledges until nothing is left. */
  async drain(name: string): Promise<Job[]> {
    const jobs = await this.pull(name, "max=1000");
    if (jobs.length === 0) return [];
    expect(await this.ack(name, { done: receiptsOf(jobs) })).toEqual([]);
    return [...jobs, ...(await this.drain(name))];
  }

  /** Publishes to `NAME/x`, then pulls the messages and marks them as dead letters. */
  async bury(name: string, ...payloads: readonly string[]): Promise<void> {
    await this.publish(`${name}/x`, ...payloads);
    expect(await this.ack(name, { dead: receiptsOf(await this.pull(name)) })).toEqual([]);
  }
}
