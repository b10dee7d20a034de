/** Which `Host` headers are a node's own. */
import { describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.js";
import { HostNames } from "../../../src/protocols/http/request/origins.js";

const given = new HostNames(["Broker.example", "10.example"], ["https://app.example:8443"], "Workshop");

it.each([
  ["an address", "127.0.0.1:8080"],
  ["the address of another interface", "192.168.1.9"],
  ["IPv6", "[::1]:8080"],
  ["IPv6 without a port", "[fd00::1]"],
  ["localhost", "localhost:8080"],
  ["localhost in capitals, with the dot of the root", "LOCALHOST.:80"],
  ["a name below localhost", "chat.localhost:8080"],
  ["localhost as some systems call it", "localhost.localdomain:8080"],
  ["localhost as Debian calls it in IPv6", "ip6-localhost"],
  ["its other name there", "ip6-loopback:8080"],
  ["the machine's own name", "workshop:8080"],
  ["the machine's own name as it is written", "Workshop"],
  ["a name that was given", "broker.example"],
  ["one with another port", "BROKER.example:1"],
  ["the name of an origin that may call", "app.example"],
  ["none (HTTP/1.0)", undefined],
  ["an empty one, as health checkers send it", ""],
])("%s is", (_name, host) => {
  expect([given.has(host), given.has(host)]).toEqual([true, true]);
});

it.each([
  ["another name", "evil.example:8080"],
  ["a name below one that was given", "evil.broker.example"],
  ["a name that begins like an address", "127.0.0.1.evil.example"],
  ["a name that begins with localhost", "localhost.evil.example"],
  ["a name that ends with localhost", "evillocalhost"],
  ["a name before an address", "evil.example@127.0.0.1"],
  ["a name in brackets", "[evil.example]"],
  ["nothing but a port", ":8080"],
  ["a name below the machine's own", "evil.workshop"],
  ["what Docker calls the machine from inside", "host.docker.internal:8080"],
])("%s is not", (_name, host) => {
  expect([given.has(host), given.has(host)]).toEqual([false, false]);
});

describe("any name is", () => {
  it.each([
    ["where * was given", ["*"], []],
    ["where any page may call", [], ["*"]],
  ])("%s", (_name, names, origins) => {
    expect(new HostNames(names, origins, "workshop").has("evil.example")).toBe(true);
  });
});

it("it goes on telling them apart after more than it remembers", () => {
  for (let i = 0; i <= 2 * limits.hostsRememberedMax; i += 1) {
    expect([given.has(`a${i}.localhost`), given.has(`a${i}.example`)]).toEqual([true, false]);
  }
});
