/** Runs three nodes, Home Assistant and the devices, and compares the states that Home Assistant shows with the devices' true states. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { post } from "../../lib/accounts.ts";
import { Cluster } from "../../lib/cluster.ts";
import { payloadsOf } from "../../lib/presence.ts";
import { inParallel, temporaryDirectory, waitUntil } from "../../lib/support.ts";
import { LoopbackTestbed } from "../../lib/testbed.ts";
import { Assistant, type States } from "./assistant.ts";
import { Balancer } from "./balancer.ts";
import { Device, STATUS_TOPIC } from "./device.ts";
import { Page } from "./page.ts";

const PATIENCE_MS = 120_000;
const POLL_MS = 200;
const USERS_AT_ONCE = 20;
const DIFFERENCES_SHOWN = 5;

export class House {
  readonly page = new Page();
  /** The directory for the nodes' data and logs, and for Home Assistant's configuration. */
  readonly directory: string;
  readonly cluster: Cluster;
  /** A load balancer that only Home Assistant uses, so that its latest connection is always Home Assistant's. */
  readonly front: Balancer;
  readonly assistant: Assistant;
  readonly devices: Device[] = [];
  /** The expected states of the entities that the manual's examples create. `undefined` means that the entity must be gone. */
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

  /** Runs the commands in a section of the manual against the first node. */
  type(section: string): Promise<void> {
    return this.page.type(section, this.cluster.node(1).place.dataDir);
  }

  /** Lets the campaign read the leader and Home Assistant's status without a login. The clients under test get no extra permissions. */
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

  /** Creates the devices, without connecting them. Each gets its own user, in the user group that the manual sets up. */
  async addDevices(count: number): Promise<void> {
    await inParallel(count, USERS_AT_ONCE, async (number) => {
      const user = { name: `plug${number}`, groups: ["@devices"] };
      const { password } = JSON.parse(await this.#manage("/access/users", user));
      this.devices[number] = new Device(number, { name: user.name, password }, this.#deviceFront.port);
    });
  }

  /** Prints a check if it passes, and throws if it fails, because each step depends on the previous step. */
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
   * Waits until the status topic has received exactly these messages since the last call. It reads the topic's history,
   * because the messages have QoS 0 and a subscriber would miss them while its node is down.
   */
  async hears(...expected: readonly string[]): Promise<void> {
    const read = async (): Promise<readonly string[] | null> => {
      const node = this.cluster.running.find(({ paused }) => !paused) ?? this.cluster.node(1);
      // Ignore a failed read, which is expected during an election.
      const all = await payloadsOf(node.http, STATUS_TOPIC).catch(() => null);
      return all?.slice(this.#statusesHeard) ?? null;
    };
    await this.reaches(STATUS_TOPIC, read, expected);
    this.#statusesHeard += expected.length;
  }

  /** Waits until Home Assistant shows the true state of every entity. */
  async shows(what: string, sinceMs = performance.now()): Promise<void> {
    let wrong: string[] = [];
    const isRight = async (): Promise<boolean> => {
      const shown = await this.assistant.states();
      const expected: States = Object.assign({}, this.ofPage, ...this.devices.map((one) => one.expected));
      wrong = Object.entries(expected).flatMap(([id, state]) =>
        shown[id] === state ? [] : [`${id} is ${shown[id] ?? "missing"}, not ${state ?? "gone"}`],
      );
      // A non-retained state is lost if it arrives before Home Assistant subscribes, so the devices that do not retain send theirs again.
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

  /** Waits until Home Assistant has noticed that it lost its connection. */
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
