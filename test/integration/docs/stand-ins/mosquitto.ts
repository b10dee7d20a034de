/** Replaces mosquitto_pub and mosquitto_sub where they are not installed. It supports only the options that the docs use. */
import { parseArgs } from "node:util";
import mqtt from "mqtt";

const { values } = parseArgs({
  options: {
    port: { type: "string", short: "p", default: "1883" },
    topic: { type: "string", short: "t" },
    message: { type: "string", short: "m" },
    qos: { type: "string", short: "q", default: "0" },
    retain: { type: "boolean", short: "r", default: false },
    id: { type: "string", short: "i" },
    "disable-clean-session": { type: "boolean", short: "c" },
    verbose: { type: "boolean", short: "v" },
    "protocol-version": { type: "string", short: "V" },
    format: { type: "string", short: "F" },
  },
});
const topic = values.topic ?? "";
const qos = values.qos === "2" ? 2 : values.qos === "1" ? 1 : 0;

function connect(): Promise<mqtt.MqttClient> {
  return mqtt.connectAsync(`mqtt://127.0.0.1:${values.port}`, {
    clean: values["disable-clean-session"] !== true,
    protocolVersion: values["protocol-version"] === "5" ? 5 : 4,
    ...(values.id === undefined ? {} : { clientId: values.id }),
  });
}

/** Publishes one message and disconnects. */
export async function publish(): Promise<void> {
  const client = await connect();
  await client.publishAsync(topic, values.message ?? "", { qos, retain: values.retain });
  await client.endAsync();
}

/** Prints incoming messages until the process is killed. */
export async function subscribe(): Promise<void> {
  const client = await connect();
  client.on("message", (from, payload) => {
    const properties = values.format === undefined && values.verbose !== true ? "" : `${from} `;
    process.stdout.write(`${properties}${payload.toString()}\n`);
  });
  await client.subscribeAsync(topic, { qos });
}
