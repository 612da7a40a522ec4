#!/usr/bin/env escript
%% Writes an export as EMQX does, with Mnesia and erl_tar. Arguments: the archive, cluster.hocon, the number of further users.
main([Archive, Settings, Count]) ->
    ok = mnesia:start(),
    Hash = fun(Salt, Password) -> string:lowercase(binary:encode_hex(crypto:hash(sha256, [Password, Salt]))) end,
    Salt = <<"0123456789abcdef0123456789abcdef">>,
    User = fun(Name, Super) -> [{'mqtt:global', Name}, Hash(Salt, <<"pw">>), Salt, Super] end,
    Salted = crypto:pbkdf2_hmac(sha256, <<"pencil">>, Salt, 4096, 32),
    Key = fun(Name) -> crypto:mac(hmac, sha256, Salted, Name) end,
    {ok, Pattern} = re:compile("^bad-\\d+$"),
    Ban = fun(Who, Until) -> [Who, <<"admin">>, <<"stolen">>, 1700000000, Until] end,
    Tables = [
        {emqx_authn_mnesia, [user_id, password_hash, salt, is_superuser],
            [User(<<"root">>, true) | [User(Name, false) || Name <- [<<"ada">>, <<"zoë"/utf8>>, <<"eve">>, <<"bad-1">>, <<"bad-x">>]]] ++
                [User(integer_to_binary(N), false) || N <- lists:seq(1, list_to_integer(Count))]},
        {emqx_authn_mnesia_ns, [user_id, password_hash, salt, is_superuser, extra],
            [[{<<"acme">>, 'mqtt:global', <<"ada">>}, Hash(Salt, <<"acme">>), Salt, false, #{}]]},
        {emqx_authn_scram_mnesia, [user_id, stored_key, server_key, salt, is_superuser],
            [[{<<"scram:built_in_database">>, <<"sam">>}, crypto:hash(sha256, Key(<<"Client Key">>)), Key(<<"Server Key">>), Salt, false]]},
        {emqx_acl, [who, rules], [
            [0, [{allow, subscribe, <<"news/#">>}]],
            [{1, <<"ada">>}, [
                {deny, all, {publish, [{qos, [0, 1]}, {retain, all}]}, <<"t/secret">>},
                {allow, all, all, <<"t/#">>},
                {allow, {ipaddr, "10.0.0.0/8"}, all, {eq, <<"inside">>}}
            ]],
            %% From 65,528 bytes on, an item has another frame.
            [{2, <<"large">>}, [{allow, all, all, integer_to_binary(N)} || N <- lists:seq(1, 3000)]]
        ]},
        {emqx_banned, [who, by, reason, at, until],
            [Ban({username, <<"eve">>}, infinity), Ban({username, <<"ada">>}, 1700000001), Ban({peerhost, {0, 0, 0, 0, 0, 0, 0, 2}}, 4102444800)]},
        {emqx_banned_rules, [who, by, reason, at, until],
            [Ban({username_re, {Pattern, <<"^bad-\\d+$">>}}, infinity), Ban({peerhost_net, {{10, 1, 0, 0}, {10, 1, 255, 255}, 16}}, infinity)]}
    ],
    {ok, Tar} = erl_tar:open(Archive, [write, compressed]),
    Folder = "emqx-export-2026-01-02-03-04-05.678/",
    ok = erl_tar:add(Tar, <<"edition = ce\nversion = \"5.8.0\"\n">>, Folder ++ "META.hocon", []),
    lists:foreach(
        fun({Table, Columns, Rows}) ->
            {atomic, ok} = mnesia:create_table(Table, [{attributes, Columns}]),
            [ok = mnesia:dirty_write(list_to_tuple([Table | Row])) || Row <- Rows],
            {ok, Name, _} = mnesia:activate_checkpoint([{min, [Table]}, {ram_overrides_dump, true}]),
            ok = mnesia:backup_checkpoint(Name, Archive ++ ".table"),
            ok = erl_tar:add(Tar, Archive ++ ".table", Folder ++ "mnesia/" ++ atom_to_list(Table), [])
        end,
        Tables
    ),
    ok = erl_tar:add(Tar, Settings, Folder ++ "cluster.hocon", []),
    ok = erl_tar:close(Tar).
