#variable_conflict use_column
<<anabranch_search>>
DECLARE
    -- Bytes, because finding a character in a text takes linear time.
    data bytea := convert_to(current_setting('anabranch.rows'), 'UTF8');
    -- The offset of each row in `data`, and of the end.
    starts int[] := current_setting('anabranch.starts');
    -- For each run of rows that share a statement: the number of that statement, and the last row.
    statements int[] := current_setting('anabranch.statements');
    run_ends int[] := current_setting('anabranch.run_ends');
    next_row int := 1;
    -- The rows up to here are written alone, until one of them fails.
    suspect_end int := 0;
    size int;
    chunk json;
    written bigint;
    failures json[] := '{}';
    failed int := 0;
    code text;
    detail text;
    constraint_name text;
    table_name text;
    is_unreadable boolean;
BEGIN
    SET CONSTRAINTS ALL IMMEDIATE;
    FOR run IN 1..cardinality(statements) LOOP
        WHILE next_row <= run_ends[run] LOOP
            -- Groups of 1/sqrt(p) rows need the fewest statements if a share p of the rows fails (Dorfman's group testing).
            size := CASE WHEN next_row <= suspect_end THEN 1
                ELSE least(run_ends[run] - next_row + 1, floor(sqrt(next_row / (failed + 1)))::int) END;
            chunk := '[' || convert_from(substr(data, starts[next_row], starts[next_row + size] - starts[next_row] - 1), 'UTF8') || ']';
            BEGIN
                CASE statements[run] {write} END CASE;
            EXCEPTION WHEN OTHERS OR assert_failure THEN
                IF size > 1 THEN
                    suspect_end := next_row + size - 1;
                    CONTINUE;
                END IF;
                GET STACKED DIAGNOSTICS code = RETURNED_SQLSTATE, detail = PG_EXCEPTION_DETAIL,
                    constraint_name = CONSTRAINT_NAME, table_name = TABLE_NAME;
                -- Only the client sees enough of an error to tell more. 2200H is a used-up sequence, and a check violation that
                -- names a table but no constraint is about partitions.
                IF left(code, 2) NOT IN ('22', '23', '44', 'P0') OR code = '2200H'
                    OR (code = '23514' AND constraint_name = '' AND table_name <> '')
                THEN
                    is_unreadable := false;
                    BEGIN
                        CASE statements[run] {read} END CASE;
                    EXCEPTION WHEN OTHERS THEN
                        is_unreadable := SQLSTATE = code AND code !~ '^({outages})';
                    END;
                    IF NOT is_unreadable THEN
                        RAISE;
                    END IF;
                END IF;
                failed := failed + 1;
                failures[failed] := json_build_array(next_row - 1, code, SQLERRM, detail, constraint_name);
                suspect_end := 0;
            END;
            next_row := next_row + size;
        END LOOP;
    END LOOP;
    PERFORM set_config('anabranch.failures', to_json(failures)::text, true);
END
