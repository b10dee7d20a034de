/** A name of any length on one line. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { CopyDialog } from "./dialog.js";

/** Characters. A name up to this length is never shortened; an IPv4 address with its port fits. */
const SHORT_MAX = 21;
/** The start that always shows, with its combining marks. */
const START = /^.{8}\p{M}*/su;

interface NameProps {
  readonly text: string;
  /** A view that shows the name in full. Without it, a long name opens a dialog. */
  readonly href?: string;
}

/** Where room is short the middle goes, since the names of a fleet differ at their ends. */
export function Name({ text, href }: NameProps): VNode {
  const [isOpen, setIsOpen] = useState(false);
  if (text.length <= SHORT_MAX) return href === undefined ? <bdi>{text}</bdi> : <a href={href}>{text}</a>;
  const start = START.exec(text)?.[0] ?? "";
  const parts = (
    <>
      <span>{start}</span>
      <span class="end">
        <bdi dir="ltr">{text.slice(start.length)}</bdi>
      </span>
    </>
  );
  const whole = { class: "name", title: text, "aria-label": text };
  if (href !== undefined) {
    return (
      <a {...whole} href={href}>
        {parts}
      </a>
    );
  }
  return (
    <>
      <button {...whole} type="button" aria-haspopup="dialog" onClick={() => setIsOpen(true)}>
        {parts}
      </button>
      {isOpen && <CopyDialog title="In full" text={text} onClose={() => setIsOpen(false)} />}
    </>
  );
}
