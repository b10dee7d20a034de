/** Tests which `Host` headers a node accepts. */
import { expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { HostNames } from "../../../src/protocols/http/request/origins.ts";

const given = new HostNames(["Broker.example", "10.example"], ["https://app.example:8443"], "Workshop");

it.each([
  ["a loopback address", "127.0.0.1:8080"],
  ["the address of another interface", "192.168.1.9"],
  ["IPv6", "[::1]:8080"],
  ["IPv6 without a port", "[fd00::1]"],
  ["localhost", "localhost:8080"],
  ["localhost in capitals, with a trailing dot", "LOCALHOST.:80"],
  ["a subdomain of localhost", "chat.localhost:8080"],
  ["localhost.localdomain", "localhost.localdomain:8080"],
  ["Debian's ip6-localhost", "ip6-localhost"],
  ["Debian's ip6-loopback", "ip6-loopback:8080"],
  ["the machine's own name", "workshop:8080"],
  ["the machine's own name with its original case", "Workshop"],
  ["host.docker.internal", "host.docker.internal:8080"],
  ["a configured name", "broker.example"],
  ["a configured name with any port", "BROKER.example:1"],
  ["the host of an allowed CORS origin", "app.example"],
  ["a missing header (HTTP/1.0)", undefined],
  ["an empty header, as health checkers send", ""],
])("Host check accepts %s", (_name, host) => {
  expect([given.has(host), given.has(host)]).toEqual([true, true]);
});

it.each([
  ["another name", "evil.example:8080"],
  ["a subdomain of a configured name", "evil.broker.example"],
  ["a name that begins like an address", "127.0.0.1.evil.example"],
  ["a name that begins with localhost", "localhost.evil.example"],
  ["a name that ends with localhost", "a.evillocalhost"],
  ["a name as userinfo before an address", "evil.example@127.0.0.1"],
  ["a name in brackets", "[evil.example]"],
  ["nothing but a port", ":8080"],
  ["a subdomain of the machine's name", "evil.workshop"],
])("Host check rejects %s", (_name, host) => {
  expect([given.has(host), given.has(host)]).toEqual([false, false]);
});

it("any host name is accepted if the allowed hosts include *, but not if only the CORS origins do", () => {
  expect(new HostNames(["*"], [], "workshop").has("evil.example")).toBe(true);
  expect(new HostNames([], ["*"], "workshop").has("evil.example")).toBe(false);
});

it("the Host check stays correct after its cache overflows", () => {
  for (let i = 0; i <= 2 * limits.hostsRememberedMax; i += 1) {
    expect([given.has(`a${i}.localhost`), given.has(`a${i}.example`)]).toEqual([true, false]);
  }
});
