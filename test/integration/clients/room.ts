/** A component that uses the React example. It is imported only after the DOM has been set up. */
import { createElement, type ReactNode } from "react";
import { useTopic } from "../../../clients/js/examples/use-topic.js";

/** Renders the connection state and the messages of the topic "room". */
export function Room(): ReactNode {
  const { messages, isOpen } = useTopic("room", { publisher: true });
  const texts = messages.map((message) => (message.publisher ? message.text() : "no publisher"));
  return createElement("p", null, `${isOpen ? "open" : "lost"}: ${texts.join(", ")}`);
}
