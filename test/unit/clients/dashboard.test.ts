/** Tests the dashboard's logic without a browser: URL routes, commands to copy, payload display, metrics and number formatting. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { groupsIn, keysIn } from "../../../clients/dashboard/src/access/input.ts";
import { followLines, publishLines } from "../../../clients/dashboard/src/command-lines.ts";
import { shownPayload } from "../../../clients/dashboard/src/payload.ts";
import { hashOf, routeOf } from "../../../clients/dashboard/src/route.ts";
import { parseMetrics, quantileOf, rateOf, sumOf } from "../../../clients/metrics-sample.ts";
import { formatBytes, formatNumber, formatSpan, quoted } from "../../../common/format.ts";

describe("the URL fragment", () => {
  it.each([
    ["", { view: "topics", topic: "", from: "" }],
    ["#/nowhere", { view: "topics", topic: "" }],
    ["#/constructor", { view: "topics" }],
    ["#/?topic=a", { view: "topics", topic: "a", from: "" }],
    ["#/topics?search=why?", { view: "topics", topic: "", search: "why?" }],
    ["#/work?consumer=mail", { view: "work", consumer: "mail" }],
    ["#/topics?topic=room%2F%2B&from=earliest", { view: "topics", topic: "room/+", from: "earliest" }],
    ["#/clients?sort=lag", { view: "clients", sort: "lag" }],
  ] as const)("%j is parsed into the expected route", (hash, route) => {
    expect(routeOf(hash)).toMatchObject(route);
  });

  it.each(["room/1", "a b&c=d", "#", "sensors/+/é"])("round-trips the name %j in every parameter", (name) => {
    const open = {
      topic: name,
      from: "7-0-x",
      client: name,
      trace: name,
      consumer: name,
      search: name,
      field: name,
      kind: "counter",
      unit: name,
      lines: name,
      title: name,
      also: [name, "b"],
      time: name,
      meter: name,
      maxIncrease: name,
      hold: name,
      bars: name,
      factor: name,
      where: name,
      pins: [`a${name}`],
    };
    expect(routeOf(hashOf("topics", open))).toEqual({ view: "topics", ...open });
  });
});

describe("a shell command to copy", () => {
  const usual = { mqttPort: 1883, mqttAdvertise: null };

  it.each([
    ["https://127.0.0.1:8443/", null, "-h 127.0.0.1 -p 8883 -t a -v --tls-use-os-certs"],
    ["https://b.example/", "m.example:443", "-h m.example -p 443 -t a -v --tls-use-os-certs"],
    ["http://127.0.0.1:8080/", "m.example:443", "-t a -v"],
  ])("uses the node's MQTT over TLS address when the page is at %s", (home, mqttAdvertise, flags) => {
    const lines = followLines(new URL(home), "a", "", { ...usual, mqttsPort: 8883, mqttAdvertise });
    expect(lines.at(-1)?.line).toBe(`mosquitto_sub ${flags}`);
  });

  it.each([
    [{ ...usual, mqttPort: 1884 }, ["mosquitto_sub -p 1884 -t '$SYS/#' -v"]],
    [
      { ...usual, mqttAdvertise: "mqtt.example:31883" },
      ["mosquitto_sub -h mqtt.example -p 31883 -t '$SYS/#' -v"],
    ],
    [{ mqttPort: 1884, mqttAdvertise: "[fd00::1]:1883" }, ["mosquitto_sub -h fd00::1 -t '$SYS/#' -v"]],
    [null, []],
  ])("uses the MQTT host and port of a node that reports %j", (place, expected) => {
    const lines = followLines(new URL("http://127.0.0.1:8081/"), "$SYS/#", "", place);
    expect(lines.map(({ line }) => line)).toEqual(expected);
  });

  it.each([
    ["room/1", "room/1"],
    ["", "''"],
    ["two words", "'two words'"],
    ["it's $HOME", "'it'\\''s $HOME'"],
  ])("quotes %j for a shell", (text, expected) => expect(quoted(text)).toBe(expected));

  it("includes the MQTT host only if it is not the local machine", () => {
    const draft = { topic: "a", payload: "b c", retain: true, qos: 2 } as const;
    const home = new URL("http://broker.example:8080/");
    expect(publishLines(home, draft, usual).map(({ line }) => line)).toEqual([
      "curl -H 'Content-Type: text/plain' --data-raw 'b c' 'http://broker.example:8080/topic/messages?topic=a&retain=true&qos=2'",
      "mosquitto_pub -h broker.example -t a -m 'b c' -q 2 -r",
    ]);
    const mqtt = (url: string): unknown => followLines(new URL(url), "a", "", usual).at(-1)?.line;
    expect(mqtt("http://127.0.0.1:8080/")).toBe("mosquitto_sub -t a -v");
    expect(mqtt("http://[fe80::1]:8080/")).toBe("mosquitto_sub -h fe80::1 -t a -v");
  });

  it("includes the user name, but never a password", () => {
    const lines = followLines(new URL("http://localhost/"), "a", "", usual, "d'Ávila");
    expect(lines.map(({ line }) => line)).toEqual([
      "curl -u 'd'\\''Ávila' -N 'http://localhost/topic/stream?topic=a'",
      expect.stringContaining("withCredentials: true"),
      `mosquitto_sub -u 'd'\\''Ávila' -P "$JANGADA_PASSWORD" -t a -v`,
    ]);
  });

  it("keeps the path prefix of a reverse proxy", () => {
    const [curl] = followLines(new URL("https://example.org/broker/"), "a/b", "earliest", usual);
    expect(curl?.line).toBe("curl -N 'https://example.org/broker/topic/stream?topic=a/b&from=earliest'");
  });
});

describe("a displayed payload", () => {
  const shown = (payload: string | number[], lengthMax = 2_048) =>
    shownPayload(Buffer.from(payload), "formatted", lengthMax);

  it("in JSON is indented as by JSON.stringify", async () => {
    await fc.assert(
      fc.property(fc.jsonValue(), (value) => {
        expect(shown(JSON.stringify(value), Infinity).text).toBe(JSON.stringify(value, null, 2));
      }),
      { seed: 1 },
    );
  });

  it("in JSON keeps its exact numbers, escapes and key order", () => {
    expect(shown('{"b":12345678901234567891,"1":1.10,"b":1e999,"s":"\\u00e9\\",{"}').text).toBe(
      '{\n  "b": 12345678901234567891,\n  "1": 1.10,\n  "b": 1e999,\n  "s": "\\u00e9\\",{"\n}',
    );
  });

  it.each([
    ['{"a": 1,', "text", '{"a": 1,', false],
    ['["one, two, three, four"]', "json", '[\n  "one, two, thre', true],
    [[0xff, 0x41, 0x42], "hex", "0000  ff 41                    .A", true],
    [[0x08, 0x01], "hex", "0000  08 01                    ..", false],
  ])("%j is shown as %s", (payload, kind, text, isCut) => {
    expect(shown(payload, 16)).toEqual({ kind, text, isCut });
  });
});

describe("form input", () => {
  it("accepts group names with or without @", () => {
    expect(groupsIn(" a, @b @night shift,, a")).toEqual(["@a", "@b", "@night shift"]);
  });

  it.each(['{"kty":"EC"}', '[{"kty":"EC"}]', '\ufeff{"keys":[{"kty":"EC"}]}\r\n'])(
    "%j is parsed as one JWK",
    (text) => {
      expect(keysIn(text)).toEqual([{ kty: "EC" }]);
    },
  );

  it.each([
    ["-----BEGIN", "not JSON"],
    ['{"kty":"EC","d":"x"}', "private"],
  ])("%j is rejected as a public key", (text, words) => {
    expect(() => keysIn(text)).toThrow(words);
  });
});

describe("metrics", () => {
  const text = (count: number, quick: number): string => `# HELP n Things
# TYPE n counter
n{edge="http"} ${count}
n{edge="mqtt"} 1
t_seconds_bucket{le="0.001"} ${quick}
t_seconds_bucket{le="0.01"} ${quick + 10}
t_seconds_bucket{le="+Inf"} ${quick + 10}
`;
  const [before, now] = [parseMetrics(text(5, 0), 1_000), parseMetrics(text(25, 90), 3_000)];

  it("are summed across labels, and converted to rates", () => {
    expect(sumOf(before, "n")).toBe(6);
    expect(rateOf(before, now, "n")).toBe(10);
    expect(rateOf(now, before, "n"), "after a restart").toBe(0);
    expect(sumOf(now, "unheard of")).toBe(0);
  });

  it("yield a quantile from a histogram, or null if it has no new samples", () => {
    expect(quantileOf(before, now, "t_seconds", 0.5)).toBeCloseTo(0.5, 5);
    expect(quantileOf(now, now, "t_seconds", 0.5)).toBeNull();
  });

  it.each([
    [formatNumber(1_234_567.89), "1,234,567.9"],
    [formatBytes(0), "0 B"],
    [formatBytes(1_536), "1.5 KiB"],
    [formatBytes(5 * 1024 ** 5), "5,120 TiB"],
    [formatSpan(0.25), "0.3 ms"],
    [formatSpan(90_000), "1.5 min"],
    [formatSpan(172_800_000), "2 d"],
  ])("are formatted as %s", (written, expected) => expect(written).toBe(expected));
});
