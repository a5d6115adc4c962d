% A control socket, started inside the server before it boots. A client sends one line and gets JSON
% back: "status", "metrics", "elect" (trigger elections in leaderless queues), "vhosts" (start those
% that are down on this node) or "import FILE" (load definitions).
% Function names differ between RabbitMQ versions, hence the fallbacks.
os:unsetenv("ERL_AFLAGS"),
Try = fun(F, G) -> try F() catch _:_ -> G() end end,
Texts = fun(L) -> [atom_to_binary(N) || N <- L] end,
Unloaded = fun() -> mnesia:table_info(rabbit_durable_queue, load_node) =:= unknown end,
Down = fun() -> [V || V <- rabbit_vhost:list_names(), not rabbit_vhost_sup_sup:is_vhost_alive(V)] end,
StartVhosts = fun() -> [rabbit_vhost_sup_sup:start_vhost(V) || V <- Down()] end,
Leaderless = fun(Queues) ->
  [R || Q <- Queues, {R, _} <- [amqqueue:get_pid(Q)], is_pid(whereis(R)),
        ra_leaderboard:lookup_leader(R) =:= undefined]
end,
Status = fun() ->
  case rabbit:is_running() of
    false ->
      #{running => false, booting => Try(fun() -> rabbit:is_booting() end, fun() -> true end),
        waits => Try(Unloaded, fun() -> false end)};
    true ->
      Members = Try(fun() -> rabbit_nodes:list_members() end, fun() -> rabbit_nodes:all() end),
      % rabbit_nodes:list_running() would wait 10 s for one slow or dead member.
      Peers = [N || N <- Members, lists:member(N, nodes())],
      Answers = lists:zip(Peers, erpc:multicall(Peers, rabbit, is_running, [], 2000)),
      There = [node() | [N || {N, {ok, true}} <- Answers]],
      Queues = rabbit_amqqueue:list_by_type(rabbit_quorum_queue),
      Has = fun(N, Q) -> lists:member(N, maps:get(nodes, amqqueue:get_type_state(Q))) end,
      #{running => true, members => Texts(Members), there => Texts(There),
        slow => Texts([N || {N, {error, {erpc, timeout}}} <- Answers]),
        lacking => Texts([N || N <- There, not lists:all(fun(Q) -> Has(N, Q) end, Queues)]),
        alarms => Texts([R || {{resource_limit, R, _}, _} <- rabbit_alarm:get_local_alarms()]),
        vhosts_down => Down(),
        leaderless => Try(fun() -> Texts(Leaderless(Queues)) end, fun() -> [] end),
        flags => maps:size(rabbit_feature_flags:list(disabled, stable))}
  end
end,
Do = fun
  ("status\n") -> Status();
  ("metrics\n") ->
    Depths = ets:tab2list(queue_coarse_metrics),
    #{queues => length(Depths), messages_ready => lists:sum([element(2, D) || D <- Depths]),
      messages_unacked => lists:sum([element(3, D) || D <- Depths]),
      connections => ets:info(connection_created, size), memory_bytes => erlang:memory(total),
      alarms => length(rabbit_alarm:get_local_alarms())};
  ("elect\n") ->
    Queues = rabbit_amqqueue:list_by_type(rabbit_quorum_queue),
    #{elections => length([catch ra:trigger_election({R, node()}) || R <- Leaderless(Queues)])};
  ("vhosts\n") -> StartVhosts(), #{done => Down() =:= []};
  ("import " ++ File) ->
    {ok, Text} = file:read_file(string:trim(File)),
    #{done => rabbit_definitions:import_raw(Text) =:= ok}
end,
Answer = fun(Client) ->
  catch gen_tcp:send(Client, rabbit_json:encode(Do(element(2, gen_tcp:recv(Client, 0, 60000))))),
  gen_tcp:close(Client)
end,
Serve = fun Loop(Listener) ->
  case gen_tcp:accept(Listener) of
    {ok, Client} -> spawn(fun() -> Answer(Client) end);
    {error, _} -> timer:sleep(1000)
  end,
  Loop(Listener)
end,
% A node that imports a new vhost does not start it on peers that are still booting, yet waits 45 s
% for them to run it. Nodes that boot together would block each other.
spawn(fun Booting() ->
  timer:sleep(1000),
  case catch rabbit_boot_state:get() of
    ready -> ok;
    core_started -> catch StartVhosts(), Booting();
    _ -> Booting()
  end
end),
spawn(fun() ->
  Socket = os:getenv("BOB_STATUS"),
  {ok, Listener} = gen_tcp:listen(0, [{ifaddr, {local, Socket}}, {active, false}, {packet, line}]),
  file:change_mode(Socket, 8#600),
  Serve(Listener)
end).
