// The Chinese translation of the evidence in the findings of petcd doctor.
//
// The server sends the evidence as English text, in which it also quotes the errors of members and of
// the operating system. Each row translates one phrase of petcd.doctor, and `{}` stands for a value.
// Text that no row matches stays as it is.

/** @type {[string, string][]} A phrase precedes the phrases that it contains. */
const DETAILS = [
  ["its last peer connections ended with a graceful shutdown", "其最后的成员间连接因正常关闭而结束"],
  ["its last peer connections ended abruptly, as when a process crashes or is killed", "其最后的成员间连接突然中断，进程可能已崩溃或被终止"],
  ["it has started {} times after a crash, a kill or a power cut in the last day, most recently {} ago", "过去一天内，它在崩溃、被终止或断电后启动了 {} 次，最近一次在 {} 前"],
  ["its peers reach it, but its client port fails from here; it listens on {}", "其他成员可以访问它，但从此处无法访问其客户端端口；它监听于 {}"],
  ["it is running and connects to its peers, but its own peer URL refuses connections", "它正在运行并能连接其他成员，但其成员间地址拒绝连接"],
  ["meanwhile, a peer port rejects a caller", "同时，有成员间端口拒绝了一个调用方"],
  ["{} cannot resolve its peer URL", "{} 无法解析其成员间地址"],
  ["it cannot reach the peer port of {}", "它无法访问以下成员的成员间端口：{}"],
  ["it is still connected to {}, but new connections to it fail", "它仍与 {} 保持连接，但无法与它建立新连接"],
  ["{} resolves to {}", "{} 解析为 {}"],
  ["the member list has {}, and it listens on {}", "成员列表中是 {}，而它监听于 {}"],
  ["the member rejects this client's certificate", "该成员拒绝此客户端的证书"],
  ["these learners do not vote until they are promoted: {}", "这些学习者在被提升之前不参与投票：{}"],
  ["only one member was asked; before a restore, pass all members in --endpoints", "只查询了一个成员；恢复之前，请在 --endpoints 中列出所有成员"],
  ["if a rollout is unfinished, either side may be the outdated one", "如果滚动更新尚未完成，任何一方都可能是过时的"],
  ["it has {} in use, and a quota of {}", "它已使用 {}，配额为 {}"],
  ["most of the data is {}", "大部分数据是{}"],
  ["old revisions that are not compacted", "尚未压缩的旧修订版本"],
  ["current keys", "当前的键"],
  [", and the largest prefix is {}", "，最大的前缀是 {}"],
  ["the same day applies to {}", "同一天到期的还有 {}"],
  ["the last attempt failed", "最近一次尝试失败"],
  ["a linearizable read failed: {}", "线性一致性读取失败：{}"],
  ["its large responses time out, although small responses arrive", "其较大的响应超时，但较小的响应可以到达"],
  ["no response within {}s", "等待 {} 秒后仍无响应"],
  ["another member responds there", "该地址由另一个成员响应"],
  ["it has no client URL", "它没有客户端地址"],
  ["not tried, because only some of the URLs use TLS; add it to --endpoints", "未尝试，因为只有部分地址使用 TLS；请将其加入 --endpoints"],
  ["as above", "同上"],
];

/** @type {[string, string][]} Common errors of the operating system. */
const SYSTEM_ERRORS = [
  ["connection refused", "连接被拒绝"],
  ["connection reset by peer", "连接被对方重置"],
  ["no route to host", "没有到该主机的路由"],
  ["network is unreachable", "网络不可达"],
  ["no such host", "无法解析主机名"],
  ["i/o timeout", "超时"],
];

/** A value has no semicolon, which separates the pieces of evidence. The first and the last value stay in place. */
const PHRASES = [...DETAILS, ...SYSTEM_ERRORS].map(([english, chinese]) => {
  const [source, target] = [english, chinese].map((text) => text.replace(/^\{\}|\{\}$/g, ""));
  let group = 0;
  return { pattern: new RegExp(source.replaceAll("{}", "([^;]+?)"), "gi"), replacement: target.replaceAll("{}", () => `$${(group += 1)}`) };
});

/** @param {string} text */
export const translateDetails = (text) => PHRASES.reduce((result, { pattern, replacement }) => result.replace(pattern, replacement), text);
