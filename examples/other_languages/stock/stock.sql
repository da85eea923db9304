CREATE TABLE stock (
    sku       text PRIMARY KEY,
    available integer NOT NULL,
    held      integer NOT NULL DEFAULT 0,
    sold      integer NOT NULL DEFAULT 0
);
