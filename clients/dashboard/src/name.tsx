/** A component that fits a name of any length on one line. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { CopyDialog } from "./dialog.tsx";

/** The length in characters up to which a name is never truncated. It fits an IPv4 address with its port. */
const SHORT_MAX = 21;
/**
 * Matches the part of a long name that is always visible: the first eight characters and any combining marks
 * after them.
 */
const START = /^.{8}\p{M}*/su;

interface NameProps {
  readonly text: string;
  /** A link to a view that shows the full name. Without a link, clicking a long name shows it in a dialog. */
  readonly href?: string;
}

/**
 * Renders a name on one line. If it does not fit, the middle is truncated, because device names usually
 * differ at the end.
 */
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
