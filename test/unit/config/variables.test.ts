/** Tests that the variables which Kubernetes injects for a Service named jangada are not mistaken for settings. */
import { expect, it, test } from "vitest";
import { defaultConfig, loadConfig, type ServeConfig } from "../../../src/config/config.ts";

function load(environment: Record<string, string>): ServeConfig {
  const config = loadConfig({ argv: [], environment, readFile: () => "" });
  if (config === "help") throw new Error("asked for help");
  return config;
}

/** The variables that Kubernetes sets in every container for a Service. */
function variablesOfService(prefix: string): Record<string, string> {
  const port = `${prefix}_PORT`;
  return {
    [`${prefix}_SERVICE_HOST`]: "10.96.0.12",
    [`${prefix}_SERVICE_PORT`]: "1883",
    [`${prefix}_SERVICE_PORT_MQTT_TCP`]: "1883",
    [port]: "tcp://10.96.0.12:1883",
    [`${port}_1883_TCP`]: "tcp://10.96.0.12:1883",
    [`${port}_1883_TCP_PROTO`]: "tcp",
    [`${port}_1883_TCP_PORT`]: "1883",
    [`${port}_1883_TCP_ADDR`]: "10.96.0.12",
    [`${port}_53_UDP_ADDR`]: "10.96.0.12",
    [`${port}_9_SCTP`]: "sctp://10.96.0.12:9",
  };
}

test.each(["JANGADA", "JANGADA_MQTT", "JANGADA_HTTP", "JANGADA_PEER", "JANGADA_WEB_1"])(
  "Kubernetes Service variables with the prefix %s are ignored",
  (prefix) => {
    expect(load(variablesOfService(prefix))).toEqual(defaultConfig());
  },
);

test.each(["tcp", "udp", "sctp"])(
  "a port variable that holds a %s:// address is ignored as a Service variable",
  (protocol) => {
    expect(load({ JANGADA_MQTT_PORT: `${protocol}://10.96.0.12:1883` }).mqttPort).toBe(1883);
  },
);

it("the node's own variables still apply next to Service variables", () => {
  const environment = { ...variablesOfService("JANGADA"), JANGADA_MQTT_PORT: "2883" };
  expect(load(environment).mqttPort).toBe(2883);
});

test.each([
  ["JANGADA_PROT", "1883"],
  ["JANGADA_PORT", "1883"],
  ["JANGADA_MQTT_PORTS", "tcp://10.96.0.12:1883"],
  ["JANGADA_MQTT_PORT_TCP", "1883"],
  ["JANGADA_SERVICE_HOSTS", "10.96.0.12"],
  ["JANGADA_SERVICE", "10.96.0.12"],
])("%s=%s is still rejected as an unknown variable", (variable, value) => {
  expect(() => load({ [variable]: value })).toThrow(`unknown variable ${variable}`);
});

it("a port variable that is neither a number nor a Service address is rejected", () => {
  expect(() => load({ JANGADA_MQTT_PORT: "http://10.96.0.12:1883" })).toThrow(
    "variable JANGADA_MQTT_PORT: must be a whole number",
  );
});
