/** Three nodes, Home Assistant and the devices, and the comparison of what it shows with what is true. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { post } from "../../lib/accounts.js";
import { Cluster } from "../../lib/cluster.js";
import { payloadsOf } from "../../lib/presence.js";
import { inParallel, temporaryDirectory, waitUntil } from "../../lib/support.js";
import { LoopbackTestbed } from "../../lib/testbed.js";
import { Assistant, type States } from "./assistant.js";
import { Balancer } from "./balancer.js";
import { Device, STATUS_TOPIC } from "./device.js";
import { Page } from "./page.js";

const PATIENCE_MS = 120_000;
const POLL_MS = 200;
const USERS_AT_ONCE = 20;
const DIFFERENCES_SHOWN = 5;

export class House {
  readonly page = new Page();
  /** It has the nodes' data and logs, and Home Assistant's configuration. */
  readonly directory: string;
  readonly cluster: Cluster;
  /** Home Assistant's own, so that its latest connection is known. */
  readonly front: Balancer;
  readonly assistant: Assistant;
  readonly devices: Device[] = [];
  /** The expected states of the page's entities; undefined for one that must be gone. */
  readonly ofPage: Record<string, string | undefined> = {};
  readonly #deviceFront: Balancer;
  /** The number of Home Assistant's birth messages and wills that have been checked. */
  #statusesHeard = 0;

  private constructor(
    python: string,
    directory: string,
    cluster: Cluster,
    front: Balancer,
    deviceFront: Balancer,
  ) {
    this.cluster = cluster;
    this.front = front;
    this.#deviceFront = deviceFront;
    this.directory = directory;
    const config = join(directory, "config");
    mkdirSync(config);
    writeFileSync(join(config, "configuration.yaml"), this.page.block("Without discovery"));
    this.assistant = new Assistant(python, config, front.port);
  }

  static async open(python: string): Promise<House> {
    const directory = temporaryDirectory("home-assistant");
    const cluster = await Cluster.start({ size: 3, testbed: new LoopbackTestbed(directory) });
    const fronts = [await Balancer.open(cluster), await Balancer.open(cluster)] as const;
    return new House(python, directory, cluster, ...fronts);
  }

  /** Runs a section of the page beside the first node. */
  type(section: string): Promise<void> {
    return this.page.type(section, this.cluster.node(1).place.dataDir);
  }

  /** The campaign reads the leader and Home Assistant's status without a login. The clients under test gain nothing by it. */
  async openStatus(): Promise<void> {
    for (const filter of ["$SYS/#", STATUS_TOPIC])
      await this.#manage("/access/grants", { to: "@anonymous", rights: ["read"], filter });
  }

  #manage(path: string, body: object): Promise<string> {
    return post(this.cluster.node(1).http, path, body, {
      name: "admin",
      password: this.page.variable("ADMIN"),
    });
  }

  /** Each has a user of its own in the page's group. They are not plugged in yet. */
  async addDevices(count: number): Promise<void> {
    await inParallel(count, USERS_AT_ONCE, async (number) => {
      const user = { name: `plug${number}`, groups: ["@devices"] };
      const { password } = JSON.parse(await this.#manage("/access/users", user));
      this.devices[number] = new Device(number, { name: user.name, password }, this.#deviceFront.port);
    });
  }

  /** Prints a check that holds, and throws at one that does not, since each step builds on the one before. */
  check(what: string, found: unknown, expected: unknown): void {
    const [is, ought] = [JSON.stringify(found), JSON.stringify(expected)];
    if (is !== ought) throw new Error(`  FAIL ${what}: ${is}, not ${ought}`);
    console.log(`  ok   ${what}: ${is}`);
  }

  /** Waits until `read` gives what is expected. */
  async reaches(what: string, read: () => unknown, expected: unknown): Promise<void> {
    const isThere = async (): Promise<boolean> => JSON.stringify(await read()) === JSON.stringify(expected);
    await waitUntil(isThere, PATIENCE_MS, POLL_MS);
    this.check(what, await read(), expected);
  }

  /**
   * Waits until exactly these have come to the status topic since the last call. It reads the topic's history: the messages have
   * QoS 0, so a subscriber would miss those from while its own node was down.
   */
  async hears(...expected: readonly string[]): Promise<void> {
    const read = async (): Promise<readonly string[] | null> => {
      const node = this.cluster.running.find(({ paused }) => !paused) ?? this.cluster.node(1);
      // A read fails during an election.
      const all = await payloadsOf(node.http, STATUS_TOPIC).catch(() => null);
      return all?.slice(this.#statusesHeard) ?? null;
    };
    await this.reaches(STATUS_TOPIC, read, expected);
    this.#statusesHeard += expected.length;
  }

  /** Waits until each entity has its true state. */
  async shows(what: string, sinceMs = performance.now()): Promise<void> {
    let wrong: string[] = [];
    const isRight = async (): Promise<boolean> => {
      const shown = await this.assistant.states();
      const expected: States = Object.assign({}, this.ofPage, ...this.devices.map((one) => one.expected));
      wrong = Object.entries(expected).flatMap(([id, state]) =>
        shown[id] === state ? [] : [`${id} is ${shown[id] ?? "missing"}, not ${state ?? "gone"}`],
      );
      // A state that is not retained is lost if it comes before the subscription, so such devices repeat theirs.
      for (const device of this.devices)
        if (!device.retains && Object.keys(device.expected).some((id) => shown[id] === "unknown"))
          device.report();
      return wrong.length === 0;
    };
    if (!(await waitUntil(isRight, PATIENCE_MS, POLL_MS)))
      throw new Error(
        `  FAIL ${what}: ${wrong.length} are wrong: ${wrong.slice(0, DIFFERENCES_SHOWN).join("; ")}`,
      );
    console.log(`  ok   ${what}, after ${((performance.now() - sinceMs) / 1_000).toFixed(1)} s`);
  }

  /** Waits until it has noticed the loss of its connection. */
  showsNothing(): Promise<void> {
    const available = async (): Promise<number> =>
      Object.values(await this.assistant.states()).filter((state) => state !== "unavailable").length;
    return this.reaches("entities that are available without its node", available, 0);
  }

  async close(): Promise<void> {
    for (const device of this.devices) device.unplug();
    await this.assistant.kill();
    await this.cluster.close();
    this.front.close();
    this.#deviceFront.close();
  }
}
