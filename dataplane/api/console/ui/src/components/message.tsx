/** A sentence of the server. The server marks commands and names with backticks, as for a terminal. */

export function Message({ text }: { text: string }) {
  // The parts with an odd index were between backticks.
  return <>{text.split(/`([^`]+)`/).map((part, index) => (index % 2 === 0 ? part : <code key={index}>{part}</code>))}</>;
}
