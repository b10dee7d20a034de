/** Parses the client's write requests. Each payload begins with the number of its call, as in `m7`. */

export interface Message {
  readonly topic: string;
  readonly payload: string;
  readonly retain: boolean;
}

/** Messages that are stored together or not at all, under one idempotency key. */
export interface Command {
  readonly messages: readonly Message[];
  readonly key: string | undefined;
  /** What a retry with the same key must repeat. A single publish and a separate record have the same. */
  readonly digest: string;
}

export interface WriteRequest {
  readonly route: "single" | "atomic" | "separate" | "lines" | "patch" | "transaction";
  readonly commands: readonly Command[];
}

interface WireMessage {
  readonly topic: string;
  readonly payload?: string;
  readonly payloadBase64: string;
  readonly retain?: boolean;
}

export function payloadOf(callId: number, bytes: number): string {
  return `m${callId}`.padEnd(bytes, ".");
}

export function callIdOf({ payload }: Message): number {
  return Number.parseInt(payload.slice(1), 10);
}

export function parseRequest(url: URL, headers: Record<string, string>, body: string): WriteRequest {
  const { pathname, searchParams } = url;
  const topic = searchParams.get("topic") ?? pathname.split("/")[2] ?? "";
  const retain = searchParams.get("retain") === "true";
  const key = headers["idempotency-key"];
  const whole = (route: WriteRequest["route"], messages: readonly Message[]): WriteRequest => ({
    route,
    commands: [{ messages, key, digest: `${route} ${retain} ${body}` }],
  });
  const lines = body.split("\n");
  if (pathname === "/transactions") {
    const publish: readonly WireMessage[] = JSON.parse(body).publish;
    return whole(
      "transaction",
      publish.map((it) => ({ topic: it.topic, payload: textOf(it), retain: it.retain === true })),
    );
  }
  if (pathname.endsWith("/retained"))
    return whole("patch", [{ topic, payload: JSON.parse(body).text, retain }]);
  if (pathname.endsWith("/messages"))
    return whole(
      headers["content-type"] === "application/x-ndjson" ? "lines" : "single",
      lines.map((payload) => ({ topic, payload, retain })),
    );
  if (!pathname.endsWith("/records")) throw new Error(`the model has no route ${pathname}`);
  if (searchParams.get("separate") !== "true")
    return whole(
      "atomic",
      lines.map((line) => ({ topic, payload: textOf(JSON.parse(line)), retain })),
    );
  const commands = lines.map((line): Command => {
    const fields = JSON.parse(line);
    const message = {
      topic,
      payload: textOf(fields.message),
      retain: `${fields.retain}` === "true",
    };
    const digest = `single ${message.retain} ${message.payload}`;
    return { messages: [message], key: fields.idempotencyKey, digest };
  });
  return { route: "separate", commands };
}

function textOf({ payload, payloadBase64 }: WireMessage): string {
  return payload ?? atob(payloadBase64);
}
