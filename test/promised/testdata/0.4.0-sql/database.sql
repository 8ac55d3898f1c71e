--
-- PostgreSQL database dump
--

\restrict geTYsfhWf5JsYTKgbQFXeXrhFdY1uN45bgo6E0UkuZxuw1QxpasgQzY9SDfLe8X

-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

DROP TABLE IF EXISTS public.customers;
SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: customers; Type: TABLE; Schema: public; Owner: jetway
--

CREATE TABLE public.customers (
    name text,
    id integer
);


ALTER TABLE public.customers OWNER TO jetway;

--
-- Data for Name: customers; Type: TABLE DATA; Schema: public; Owner: jetway
--

COPY public.customers (name, id) FROM stdin;
bolt	3
acme2	1
gone	20
\.


--
-- PostgreSQL database dump complete
--

\unrestrict geTYsfhWf5JsYTKgbQFXeXrhFdY1uN45bgo6E0UkuZxuw1QxpasgQzY9SDfLe8X

