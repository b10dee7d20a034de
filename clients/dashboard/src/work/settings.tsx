/** Shows a consumer's settings, omitting those that do not apply to its kind or that the user may not see. */
import { type ComponentChildren, Fragment, type VNode } from "preact";
import { formatNumber, formatSpan } from "../../../../common/format.ts";
import { PRESETS } from "../../../../src/base/texts/notification-presets.ts";
import { Tags } from "../access/parts.tsx";
import { type Consumer, HIDDEN, type Mapping } from "../consumers/api.ts";
import { kindOf } from "../consumers/parts.tsx";
import { Prose } from "../prose.tsx";

/** Maps each setting's label to its value. An array is rendered as code, and an empty value hides the row. */
type Rows = Readonly<Record<string, string | readonly string[] | false | null | undefined>>;

const seconds = (count: number): string => formatSpan(count * 1_000);

/** Formats a bridge's topic mapping in the syntax of the `--map` flag. */
const mappingText = ({ pattern, direction, outage, localPrefix, prefix }: Mapping): string =>
  [pattern, outage ? `${direction}:${outage}` : direction, localPrefix, prefix]
    .map((word) => word || '""')
    .join(" ");

function bridgeRows(bridge: Consumer): Rows {
  return {
    "Other addresses": bridge.fallbacks,
    "Topics out": bridge.filters,
    "Topics in": bridge.in,
    "Remote prefix": bridge.prefix && [bridge.prefix],
    "Local prefix": bridge.localPrefix && [bridge.localPrefix],
    Mappings: bridge.mappings?.map(mappingText),
    "Client id": bridge.clientId,
    "Remote user": bridge.username,
    Protocol: bridge.protocol,
    "Keep-alive": typeof bridge.keepAliveSeconds === "number" && seconds(bridge.keepAliveSeconds),
    TLS: [
      bridge.ca && "its own authorities",
      bridge.cert && "a client certificate",
      bridge.verifyHostname === false && "the host name is not checked",
      bridge.alpn && `ALPN ${bridge.alpn}`,
    ]
      .filter(Boolean)
      .join(", "),
  };
}

function queueRows({ filters, to, body, order, backoffSeconds, preset, chat, publisher }: Consumer): Rows {
  return {
    Topics: filters,
    Service: preset && PRESETS[preset].label,
    Chat: chat,
    Body: !preset && to !== null && (body === "record" ? "the message as a JSON record" : "the bare payload"),
    Publisher: publisher === true && "sent with each message",
    Order: !preset && (order === "topic" ? "one message of a topic at a time" : "none"),
    "Retries after": backoffSeconds.map(seconds).join(", "),
  };
}

export function Settings({ consumer }: { readonly consumer: Consumer }): VNode {
  const kind = kindOf(consumer);
  const rows: Rows = {
    Kind: kind === "consumer" ? "consumer that workers pull" : kind,
    Address: consumer.to !== null && consumer.to !== HIDDEN && [consumer.to],
    ...(kind === "bridge" ? bridgeRows(consumer) : queueRows(consumer)),
    Headers: Object.keys(consumer.headers ?? {}),
    "Rate at most": typeof consumer.maxRate === "number" && `${consumer.maxRate} a second`,
    Attempts: formatNumber(consumer.maxAttempts),
    "Gives up after": consumer.giveUpSeconds !== undefined && seconds(consumer.giveUpSeconds),
    "Ack timeout": seconds(consumer.ackWaitSeconds),
    "Open at most": formatNumber(consumer.maxOpen),
    "When its backlog is full":
      consumer.whenFull === "refuse" ? "refuses publishes" : "loses the oldest messages",
    "Runs as user": consumer.as,
    "Named workers": consumer.workers ?? [],
    Created: new Date(consumer.createdAt).toLocaleString(undefined, {
      dateStyle: "medium",
      timeStyle: "short",
    }),
  };
  return (
    <SettingsList rows={rows}>
      An administrator can change all of them with <code>jangada consumer set</code>.
    </SettingsList>
  );
}

/** Lists settings, with `children` as a note below them. */
export function SettingsList({
  rows,
  children,
}: {
  readonly rows: Rows;
  readonly children: ComponentChildren;
}): VNode {
  return (
    <section aria-labelledby="settings">
      <h2 id="settings">Settings</h2>
      <dl class="settings">
        {Object.entries(rows).map(([name, value]) =>
          value && value.length > 0 ? (
            <Fragment key={name}>
              <dt>{name}</dt>
              <dd>{typeof value === "string" ? <Prose text={value} /> : <Tags names={value} none="" />}</dd>
            </Fragment>
          ) : null,
        )}
      </dl>
      <p class="foot">
        <small>{children}</small>
      </p>
    </section>
  );
}
