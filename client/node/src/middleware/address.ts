const OCTET = "(?:25[0-5]|2[0-4]\\d|1\\d\\d|[1-9]?\\d)";
const IPV4 = new RegExp(`^(${OCTET}(?:\\.${OCTET}){3})(?::(\\d{1,5}))?$`);
const BRACKETS = /^\[([^\]]*)\](?::(\d{1,5}))?$/;
const BARE_PORT = /^(.*:.*):(\d{1,5})$/;
const MAX_PORT = 65535;
/** The first 96 bits of addresses that end in an IPv4 address: mapped (RFC 4291), and behind NAT64 (RFC 6052). */
const IPV4_PREFIXES = ["0:0:0:0:0:ffff", "64:ff9b:0:0:0:0"];

/**
 * Returns the key for a visitor's address, as the embedded Go middleware spells it: "192.0.2.1", or an IPv6 network
 * such as "2001:db8:1:2::/64", because one visitor controls a whole /64. It ignores a port and a zone. Anything that is
 * not an address gives "unknown", so such visitors share one key.
 *
 * Of a list, as in X-Forwarded-For, the last entry counts: the nearest proxy wrote it, and a visitor can forge others.
 */
export function addressKey(address: string | null | undefined): string {
  const text = String(address).split(",").at(-1)?.trim() ?? "";
  const [, ipv4, ipv4Port = 0] = IPV4.exec(text) ?? [];
  if (ipv4 && Number(ipv4Port) <= MAX_PORT) return ipv4;

  const [, host = text, port = 0] = BRACKETS.exec(text) ?? splitBarePort(text) ?? [];
  const groups = Number(port) <= MAX_PORT ? parseIPv6(host.replace(/%.+/, "")) : undefined;
  if (!groups) return "unknown";
  if (IPV4_PREFIXES.includes(groups.slice(0, 6).join(":"))) {
    const words = groups.slice(6).map((group) => parseInt(group, 16));
    return words.flatMap((word) => [word >> 8, word & 0xff]).join(".");
  }
  // "::" stands for the longest run of zeros (RFC 5952), which is always the one that includes the last 64 bits.
  const network = groups.slice(0, 4);
  while (network.at(-1) === "0") network.pop();
  return `${network.join(":")}::/64`;
}

/**
 * Splits an IPv6 address from a port that follows it without brackets, as CloudFront writes it. The two together may be
 * a valid address too, but no platform writes "::" for a single group of zeros.
 */
function splitBarePort(text: string): string[] | undefined {
  const match = BARE_PORT.exec(text);
  if (!match?.[1] || !parseIPv6(match[1])) return undefined;
  const abbreviatesOneGroup = text.includes("::") && text.split(":").filter(Boolean).length === 7;
  return abbreviatesOneGroup || !parseIPv6(text) ? match : undefined;
}

/** Returns the 8 groups of an address, in lower case without leading zeros. */
function parseIPv6(host: string): string[] | undefined {
  const url = `http://[${host}]`;
  if (!/^[\da-f:.]{2,45}$/i.test(host) || !URL.canParse(url)) return undefined;
  const halves = new URL(url).hostname.slice(1, -1).split("::");
  const [head = [], tail = []] = halves.map((half) => (half ? half.split(":") : []));
  return [...head, ...Array<string>(8 - head.length - tail.length).fill("0"), ...tail];
}
