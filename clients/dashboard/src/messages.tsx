/** Mounts the topic's page for the current address. */
import type { Identity } from "@jangada/client";
import type { VNode } from "preact";
import { routeOf } from "./route.js";
import { TopicPage } from "./topic/topic-page.js";

interface MessagesProps {
  readonly topic: string;
  readonly from: string;
  readonly identity: Identity;
}

export function Messages({ topic, from, identity }: MessagesProps): VNode {
  return <TopicPage route={{ ...routeOf(location.hash), from }} topic={topic} identity={identity} />;
}
