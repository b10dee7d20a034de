import { expect, test } from "vitest";
import { loadConfig } from "../../../src/config/config.ts";

test.each([
  ["--tls-key=k", "--tls-key: needs --tls-cert"],
  ["--tls-client-ca=c", "--tls-client-ca: needs --tls-cert"],
  ["--https-port=443", "--https-port: needs --tls-cert"],
  ["--tls-cert=c --http-port=8443", "8443 is the HTTP port too"],
  ["--tls-cert=c --peer-port=8883", "8883 is this node's MQTTS port too"],
  ["--tls-cert=c --mqtt-advertise=a:1883", "name the TLS port (8883)"],
  ["--proxy-protocol-from=balancer", "must be IP addresses or networks"],
  ["--proxy-protocol-from=10.0.0.0/33", "must be IP addresses or networks"],
])("the invalid flags %s are refused with the reason", (flags, reason) => {
  expect(() => loadConfig({ argv: flags.split(" "), environment: {}, readFile: () => "" })).toThrow(reason);
});

test("without a certificate the plain ports may have the numbers of the TLS ports", () => {
  const argv = ["--mqtt-port=8883", "--http-port=8443"];
  expect(loadConfig({ argv, environment: {}, readFile: () => "" })).toMatchObject({ mqttPort: 8883 });
});
