/** The pods' network: a bridge with a network namespace for each pod. The pods have no route beyond it. */
import { run } from "../../../../load/campaigns/compose/engine.ts";

export type IpFamily = 4 | 6;

const ip = (words: string): Promise<string> => run("ip", words.split(" "), {}, 60_000);

export class Network {
  readonly #bridge = `jg${process.pid}`;
  readonly #subnet = process.pid % 256;
  #hosts = 0;

  async start(): Promise<void> {
    // Give the bridge a fixed MAC address. Otherwise it changes whenever a pod is added or removed.
    await ip(`link add ${this.#bridge} address 02:00:00:00:00:01 up type bridge mcast_snooping 0`);
  }

  /** Gives this machine another address, at which the pods can reach it. */
  async addHostAddress(family: IpFamily): Promise<string> {
    const { address, options } = this.#allocate(family);
    await ip(`address add ${options} dev ${this.#bridge}`);
    return address;
  }

  /** Creates a pod's network namespace. */
  async attach(family: IpFamily): Promise<{ readonly name: string; readonly address: string }> {
    const { address, options } = this.#allocate(family);
    const name = `${this.#bridge}-${this.#hosts}`;
    await ip(`netns add ${name}`);
    await ip(`link add ${name} master ${this.#bridge} up type veth peer name eth0 netns ${name}`);
    for (const words of ["link set lo up", "link set eth0 up", `address add ${options} dev eth0`])
      await ip(`-netns ${name} ${words}`);
    return { name, address };
  }

  async detach(name: string): Promise<void> {
    await ip(`netns delete ${name}`);
  }

  async stop(): Promise<void> {
    await ip(`link delete ${this.#bridge}`);
  }

  /** Allocates an address from a range that is reserved for tests (RFC 2544 for IPv4, RFC 5180 for IPv6). */
  #allocate(family: IpFamily): { readonly address: string; readonly options: string } {
    this.#hosts += 1;
    const address =
      family === 4 ? `198.18.${this.#subnet}.${this.#hosts}` : `2001:2:0:${this.#subnet}::${this.#hosts}`;
    return { address, options: family === 4 ? `${address}/24` : `${address}/64 nodad` };
  }
}
