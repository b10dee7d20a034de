/** Tests the guard against requests to internal addresses (SSRF). DNS and dialling are faked, so no such address can be reached. */
import { Socket } from "node:net";
import { describe, expect, it, vi } from "vitest";
import { ADDRESS_CLASSES } from "../../../src/config/networks.ts";
import { checkDestination } from "../../../src/protocols/dial/addresses.ts";
import { createGuard } from "../../../src/protocols/dial/guard.ts";
import { receiver } from "../../support/endpoints.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { testSender } from "./support.ts";

const NEVER = "link-local or cloud metadata";
const guard = createGuard(ADDRESS_CLASSES);
const dialNothing = () => vi.fn((_: string) => new Socket().destroy(new Error("not dialled")));

it.each([
  ...["169.254.169.254", "169.254.0.1", "fe80::1", "FEBF::1%eth0"],
  ...["100.100.100.200", "168.63.129.16", "192.0.0.192", "fd00:ec2::254", "fd20:ce::254"],
  ...["::ffff:169.254.169.254", "0:0:0:0:0:FFFF:a9fe:a9fe", "::169.254.169.254", "::ffff:0:a9fe:a9fe"],
  ...["64:ff9b::a9fe:a9fe", "64:ff9b::6464:64c8", "64:ff9b:1::a9fe:a9fe", "64:ff9b:1:a9fe:a9:fe00::"],
  ...["2002:a9fe:a9fe::1", "2001:0:1:1::5601:5601", "2001:db8::200:5efe:a9fe:a9fe"],
])("the link-local or metadata address %s is blocked regardless of the settings", (address) => {
  expect(createGuard([...ADDRESS_CLASSES, "0.0.0.0/0", "::/0", address])(address)).toContain(NEVER);
});

it.each([
  ["public", ["93.184.215.14", "169.253.255.255", "169.255.0.0", "2606:2800::1", "64:ff9b::5db8:d70e"]],
  ["private", ["10.0.0.1", "172.31.0.1", "192.168.1.1", "100.64.0.1", "fd12::1", "::ffff:10.0.0.1"]],
  ["loopback", ["127.0.0.1", "127.9.9.9", "0.0.0.0", "::1", "::", "::ffff:7f00:1", "::ffff:0.0.0.0"]],
  ["reserved", ["224.0.0.1", "240.0.0.1", "255.255.255.255", "0.1.2.3", "ff02::1"]],
])("the address class %s includes %j", (name, addresses) => {
  for (const address of addresses) {
    const allowing = ADDRESS_CLASSES.filter((it) => createGuard([it])(address) === null);
    expect([address, allowing]).toEqual([address, name === "reserved" ? [] : [name]]);
    expect(createGuard(["none"])(address)).toContain(`a ${name} address, which --push-networks does not`);
  }
});

it("listed networks are allowed in addition to classes, but tunnelled addresses do not bypass them", () => {
  const narrow = createGuard(["public", "10.1.0.0/16", "240.0.0.0/4"]);
  const allowed = ["10.1.2.3", "::ffff:10.1.2.3", "240.0.0.1"];
  const all = [...allowed, "10.2.0.1", "2002:a02:1::", "64:ff9b::7f00:1", "crm.example"];
  expect(all.filter((address) => narrow(address) === null)).toEqual(allowed);
});

describe("a destination", () => {
  it.each([
    ...["169.254.169.254", "169.254.169.254.", "2852039166", "0xa9fea9fe", "0251.0376.0251.0376"],
    ...["169.254.43518", "%31%36%39.254.169.254", "①⑥⑨.254.169.254", "[::ffff:169.254.169.254]"],
    ...["crm.example@169.254.169.254", "named.example"],
  ])("with the host %s is rejected both at creation and at delivery", async (host) => {
    const resolve = async (name: string) => (name === "named.example" ? ["169.254.169.254"] : ["10.0.0.1"]);
    const url = `http://${host}/`;
    await expect(checkDestination(url, { guard, resolve, clock: new ManualClock() })).rejects.toMatchObject({
      code: "invalid_request",
      message: expect.stringContaining(NEVER),
    });
    const dial = dialNothing();
    const outcome = await testSender({ resolve, dial }).send(url);
    expect([outcome, dial.mock.calls]).toEqual([
      { kind: "down", reason: expect.stringContaining(NEVER) },
      [],
    ]);
  });

  it("is accepted if its name does not resolve, or the DNS lookup hangs", async () => {
    const clock = new ManualClock();
    const checks = [() => Promise.reject(new Error("none")), () => new Promise<never>(() => undefined)].map(
      (resolve) => checkDestination("http://crm.example", { guard, resolve, clock }),
    );
    clock.advance(2_000);
    expect(await Promise.all(checks)).toEqual([undefined, undefined]);
  });

  it("is dialled only at the allowed addresses of its name", async () => {
    const dial = dialNothing();
    const resolve = async () => ["fe80::1", "10.0.0.1", "169.254.169.254", "10.0.0.2"];
    await testSender({ resolve, dial }).send("http://crm.example");
    expect(dial.mock.calls.map(([address]) => address)).toEqual(["10.0.0.1", "10.0.0.2"]);
  });

  it("is checked again at each new connection", async () => {
    const { port } = await receiver((_, response) => {
      response.setHeader("Connection", "close");
      return 200;
    });
    const answers = ["127.0.0.1", "169.254.169.254"];
    const { send, dialled } = testSender({ resolve: async () => answers.splice(0, 1) });
    const url = `http://crm.example:${port}`;
    expect([(await send(url)).kind, (await send(url)).kind, dialled]).toEqual([
      "done",
      "down",
      ["127.0.0.1"],
    ]);
  });
});
