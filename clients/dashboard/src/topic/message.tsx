/** Components that show a message's time, properties and payload. */
import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { formatBytes, formatNumber } from "../../../../common/format.ts";
import { rasterOf } from "../../../../src/base/readings/raster.ts";
import { describePublisher } from "../../../../src/base/texts/publisher-text.ts";
import { copy } from "../commands.tsx";
import { useRunAction } from "../notice.tsx";
import { PAYLOAD_FORMS, type PayloadForm, shownPayload } from "../payload.ts";
import { saveFile } from "../save-file.ts";
import { formatClock, formatTime } from "../time-of-day.ts";
import type { Stored } from "./pages.ts";
import { Picture } from "./picture.tsx";
import { bytesOf, propertiesOf } from "./stored.ts";
import { formatDay } from "./time-labels.ts";
import { TraceLink } from "./trace-link.tsx";

/**
 * The number of payload characters shown initially (`first`) and after "Show more" (`most`). Laying out a
 * whole megabyte would freeze the page, so a larger payload can be downloaded instead.
 */
const SHOWN = { first: 4_096, most: 128 * 1024 } as const;
const PROPERTIES_MAX = 100;
const PROPERTY_CHARACTERS_MAX = 1_000;

export const cut = (text: string, most: number): string =>
  text.length > most ? `${text.slice(0, most)}…` : text;

/** Formats a timestamp as a time of day, preceded by the date unless it is today. */
function formatMoment(at: number): string {
  const date = new Date(at);
  const isToday = date.toDateString() === new Date().toDateString();
  return isToday ? formatTime(date) : `${formatDay(date)} ${formatClock(date)}`;
}

export function Moment({ at }: { readonly at: number }): VNode {
  const date = new Date(at);
  return (
    <time dateTime={date.toISOString()} title={date.toString()}>
      {formatMoment(at)}
    </time>
  );
}

interface FormChoiceProps {
  readonly form: PayloadForm;
  readonly onChoose: (form: PayloadForm) => void;
}

export function FormChoice({ form, onChoose }: FormChoiceProps): VNode {
  return (
    <fieldset class="choice" aria-label="Show as">
      {PAYLOAD_FORMS.map((name) => (
        <button key={name} type="button" aria-pressed={name === form} onClick={() => onChoose(name)}>
          {name}
        </button>
      ))}
    </fieldset>
  );
}

function save({ offset }: Stored, bytes: Uint8Array<ArrayBuffer>): void {
  // Use a generic media type. With its real type, an HTML payload could be opened as a page on the
  // dashboard's origin.
  const content = new Blob([bytes], { type: "application/octet-stream" });
  const raster = rasterOf(bytes);
  saveFile(`message-${offset}${raster?.base64At === null ? `.${raster.format}` : ""}`, content);
}

/**
 * Shows a message's payload, properties, offset, event id and publisher, with buttons to copy or download the
 * payload.
 */
export function Payload({ message, form }: { readonly message: Stored; readonly form: PayloadForm }): VNode {
  const runAction = useRunAction();
  const [lengthMax, setLengthMax] = useState<number>(SHOWN.first);
  const bytes = useMemo(() => bytesOf(message), [message]);
  const shown = useMemo(() => shownPayload(bytes, form, lengthMax), [bytes, form, lengthMax]);
  const raster = useMemo(() => (form === "formatted" ? rasterOf(bytes) : null), [bytes, form]);
  const { kind, text } = shown;
  const isCut = shown.isCut && raster === null;
  const { payload, offset, id, publisher } = message;
  const isShort = kind !== "hex" && text.length <= 24 && !text.includes("\n");
  const written = (
    <pre class={isShort ? "short" : kind} tabIndex={isShort ? undefined : 0}>
      {text}
    </pre>
  );
  return (
    <div class="payload">
      {bytes.length === 0 ? (
        <p class="hint">The payload is empty.</p>
      ) : raster === null ? (
        written
      ) : (
        <Picture message={message} raster={raster}>
          {written}
        </Picture>
      )}
      <Properties message={message} />
      <div class="about">
        <span>{isCut ? `the beginning of ${formatBytes(bytes.length)}` : formatBytes(bytes.length)}</span>
        <span>offset {offset}</span>
        <span>event id {id}</span>
        {publisher && <bdi>published by {describePublisher(publisher)}</bdi>}
        <TraceLink message={message} />
        {isCut && lengthMax < SHOWN.most && (
          <button type="button" onClick={() => setLengthMax(SHOWN.most)}>
            Show more
          </button>
        )}
        {payload && (
          <button type="button" onClick={() => runAction(() => copy(payload), "copied the payload")}>
            Copy
          </button>
        )}
        {(shown.isCut || payload === undefined) && (
          <button type="button" onClick={() => save(message, bytes)}>
            Save
          </button>
        )}
      </div>
    </div>
  );
}

function Properties({ message }: { readonly message: Stored }): VNode | null {
  const pairs = useMemo(() => propertiesOf(message), [message]);
  if (pairs.length === 0) return null;
  const more = pairs.length - PROPERTIES_MAX;
  const shown = more > 0 ? [...pairs.slice(0, PROPERTIES_MAX), ["and", `${formatNumber(more)} more`]] : pairs;
  return (
    <dl class="properties">
      {shown.map(([name = "", value = ""], at) => (
        <div key={at}>
          <dt>{cut(name, PROPERTY_CHARACTERS_MAX)}</dt> <dd>{cut(value, PROPERTY_CHARACTERS_MAX)}</dd>
        </div>
      ))}
    </dl>
  );
}
